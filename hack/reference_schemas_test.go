package hack

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
)

// The JSON Schemas are generated from the source, and not by reflection, because many documents have internal,
// unexported or anonymous types that no test can import. hack/e2e/schemas_test.go validates real output with them.

// jsonDocument is a kind of JSON document that a program writes.
type jsonDocument struct {
	name   string // the top folder and the stem of the schema's file
	format string // the NAME in "format": "headroom-NAME/1", if the document has that field
	dir    string // the package of the type
	// goType is the name of the type. If it is empty, the type is the struct literal that starts with the format. If it
	// is quoted, the type is the struct that has a field of that JSON name.
	goType string
	title  string
}

var jsonDocuments = []jsonDocument{
	{"node/status", "status", "node/status", "Status", "headroom-node status --json, and GET /status"},
	{"node/cluster", "cluster", "node/health", "Cluster", "headroom-node diagnose --json, and GET /cluster"},
	{"node/record", "record", "node/internal/admin/recordcmd", "document", "A line of headroom-node get and scan"},
	{"node/backup", "backup", "node/internal/admin/backup", "manifest", "backup.json"},
	{"node/deployment", "deployment", "node/internal/admin/deployment", "state", "deployment.json of headroom-node init"},
	{"node/safe-to-stop", "", "node/internal/program", "safeToStopResult", "headroom-node safe-to-stop --json"},
	{"node/outcome", "", "node/internal/daemon", "Outcome", "The --json output of headroom-node commands that change a node"},
	{"node/loss", "", "node/internal/daemon", "Loss", "headroom-node revive --json, before the loss is accepted"},
	{"node/roster", "", "node/status", "Strong", "headroom-node roster --json"},
	{"node/links", "", "node/status", "map[string][]XDRLink", "headroom-node links --json: the XDR links of each node"},

	{"loadgen/run", "run", "loadgen/result", "Summary", "run.json"},
	{"loadgen/environment", "", "loadgen/result", "Environment", "environment.json"},
	{"loadgen/hosts", "hosts", "loadgen/result", "Hosts", "hosts.json"},
	{"loadgen/links", "links", "loadgen/result", "Links", "links.json"},
	{"loadgen/sites", "sites", "loadgen/result", "Sites", "sites.json"},
	{"loadgen/knee", "knee", "loadgen/result", "Knee", "knee.json"},
	{"loadgen/matrix", "matrix", "loadgen/result", "Matrix", "matrix.json"},
	{"loadgen/overload", "overload", "loadgen/result", "Overload", "overload.json"},
	{"loadgen/calibrate", "calibrate", "loadgen/result", "Calibration", "calibrate.json"},
	{"loadgen/survey", "survey", "loadgen/result", "Survey", "survey.json"},
	{"loadgen/comparison", "comparison", "loadgen/result", "Comparison", "comparison.json of headroom-loadgen"},
	{"loadgen/device", "device", "loadgen/devicefile", "Document", "device.json"},
	{"loadgen/fio", "fio", "loadgen/internal/program", "fioDocument", "headroom-loadgen device --import-fio --json"},
	{"loadgen/act", "act", "loadgen/internal/program", "actDocument", "headroom-loadgen device --import-act --json"},
	{"loadgen/device-ranking", "device-ranking", "loadgen/internal/program", "rankingDocument", "headroom-loadgen device --json with several imports"},
	{"loadgen/data-set", "data-set", "loadgen/internal/dataset", "manifest", "The record that describes a loaded data set"},

	{"planner/plan", "plan", "planner/planfile", "Plan", "plan.json, from headroom-planner plan and size"},
	{"planner/comparison", "comparison", "planner/planfile", "StoreComparison", "headroom-planner plan and size with several stores"},
	{"planner/systems", "systems", "planner/planfile", "Systems", "headroom-planner plan with several systems"},
	{"planner/verification", "verification", "planner/planfile", "Verification", "verification.json"},
	{"planner/model", "model", "planner/model", "Model", "model.json"},
	{"planner/fit", "", "planner/internal/program", `"fit"`, "headroom-planner fit --json"},
	{"planner/capacity", "capacity", "planner/internal/program", "", "headroom-planner reverse --json and fleet --json"},
	{"planner/replacement", "replacement", "planner/internal/program", "", "headroom-planner replace --json"},
	{"planner/sites", "sites", "planner/internal/program", "", "headroom-planner sites --json"},
	{"planner/plan-diff", "plan-diff", "planner/internal/program", "", "headroom-planner whatif --json and diff --json"},
	{"planner/drift", "drift", "planner/internal/program", "", "headroom-planner drift --json"},
	{"planner/catalog", "catalog", "planner/internal/program", "", "headroom-planner catalog --json"},

	{"reports/compare", "compare", "reports/internal/program", "comparisonDocument", "headroom-reports compare --json with runs"},
	{"reports/plans", "plans", "reports/internal/program", `"path"`, "headroom-reports compare --json with plans"},
	{"reports/verify", "", "reports/recompute", "Report", "headroom-reports verify --json"},
}

func (d *jsonDocument) file() string {
	return path.Dir(d.name) + "/docs/reference/schemas/" + path.Base(d.name) + ".schema.json"
}

func (d *jsonDocument) formatName() string {
	if d.format == "plan" {
		return planfile.Format
	}
	return "headroom-" + d.format + "/1"
}

func TestReferenceOfJSONDocuments(t *testing.T) {
	stale, err := filepath.Glob("../*/docs/reference/schemas/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range jsonDocuments {
		g := schemaGenerator{t: t, document: &d, names: map[*ast.TypeSpec]string{}}
		schema := g.generate()
		checkGenerated(t, d.file(), schema)
		if names := goNamesIn(schema); len(names) > 0 {
			t.Errorf("%s: the descriptions use Go names that a reader of the JSON cannot look up: %v", d.file(), names)
		}
		stale = slices.DeleteFunc(stale, func(name string) bool { return name == "../"+d.file() })
	}
	if len(stale) > 0 {
		t.Errorf("no document has these schemas: %v", stale)
	}
}

var formatPattern = regexp.MustCompile(`headroom-[a-z-]+/[0-9]+\b`)

func TestEveryFormatHasASchema(t *testing.T) {
	notJSON := []string{"../loadgen/trace", "../node/transport"} // the header of a CSV file, and the names of protocols
	eachFile(t, func(name string) {
		if strings.HasSuffix(name, "_test.go") || slices.Contains(notJSON, filepath.Dir(name)) {
			return
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, format := range formatPattern.FindAllString(string(text), -1) {
			isOnlyRead := format == "headroom-plan/1"
			if !isOnlyRead && !slices.ContainsFunc(jsonDocuments, func(d jsonDocument) bool { return d.formatName() == format }) {
				t.Errorf("%s: %s has no schema; add it to jsonDocuments", name, format)
			}
		}
	})
}

// object is a JSON object that keeps the order of its members.
type object []member

type member struct {
	key   string
	value any
}

func (o object) index(key string) int {
	return slices.IndexFunc(o, func(m member) bool { return m.key == key })
}

func (o object) withDescription(text string) object {
	if text == "" || o.index("description") >= 0 {
		return o
	}
	at := len(o)
	if i := max(o.index("properties"), o.index("anyOf")); i >= 0 {
		at = i
	}
	return slices.Insert(slices.Clone(o), at, member{"description", text})
}

func (o object) orNull() object {
	if len(o) == 0 {
		return o
	}
	if o[0].key != "type" {
		return object{{"anyOf", []object{o, ofType("null")}}}
	}
	if name, ok := o[0].value.(string); ok {
		return append(object{{"type", []string{name, "null"}}}, o[1:]...)
	}
	return o
}

func ofType(name string, more ...member) object { return append(object{{"type", name}}, more...) }

// writeJSON writes v with one line for each property, definition and constant.
func writeJSON(b *bytes.Buffer, v any, indent string, broken bool) {
	open, inner, closing := "", indent, ""
	if broken {
		inner = indent + " "
		open, closing = "\n"+inner, "\n"+indent
	}
	separator := "," + cmp.Or(open, " ")
	switch v := v.(type) {
	case object:
		b.WriteString("{" + open)
		for i, m := range v {
			if i > 0 {
				b.WriteString(separator)
			}
			fmt.Fprintf(b, "%q: ", m.key)
			list, _ := m.value.([]object)
			writeJSON(b, m.value, inner, m.key == "properties" || m.key == "$defs" || len(list) > 2)
		}
		b.WriteString(closing + "}")
	case []object:
		b.WriteString("[" + open)
		for i, o := range v {
			if i > 0 {
				b.WriteString(separator)
			}
			writeJSON(b, o, inner, false)
		}
		b.WriteString(closing + "]")
	default:
		e := json.NewEncoder(b)
		e.SetEscapeHTML(false)
		_ = e.Encode(v) // cannot fail for strings and numbers
		b.Truncate(b.Len() - 1)
	}
}

// schemaGenerator makes the schema of one document, by the rules of encoding/json.
type schemaGenerator struct {
	t        *testing.T
	document *jsonDocument
	defs     object
	names    map[*ast.TypeSpec]string // the keys in defs
}

func (g *schemaGenerator) generate() string {
	d := g.document
	root := g.rootSchema(parsePackage(g.t, d.dir))
	if d.format != "" {
		properties := root[root.index("properties")].value.(object)
		properties[properties.index("format")].value = object{{"const", d.formatName()}}
		root = slices.Insert(root, 1, member{"required", []string{"format"}})
	}
	root = append(object{
		{"$comment", "Generated by `make reference` from the Go types in " + d.dir + ". Do not edit. " +
			"A field may be absent if it is empty, and later releases may add fields."},
		{"$schema", "https://json-schema.org/draft/2020-12/schema"},
		{"title", d.title},
	}, root...)
	if len(g.defs) > 0 {
		root = append(root, member{"$defs", g.defs})
	}
	var b bytes.Buffer
	writeJSON(&b, root, "", true)
	return b.String() + "\n"
}

func (g *schemaGenerator) rootSchema(p *sourcePackage) (root object) {
	d := g.document
	if name, ok := strings.CutPrefix(d.goType, "map[string][]"); ok {
		return g.schemaOf(p, &ast.MapType{Value: &ast.ArrayType{Elt: ast.NewIdent(name)}})
	}
	if spec := p.findType(d.goType); spec != nil {
		return g.definition(p, spec)
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CompositeLit:
			if d.goType == "" && len(n.Elts) > 0 && stringValue(n.Elts[0]) == d.formatName() {
				root = g.schemaOf(p, n.Type)
			}
		case *ast.StructType:
			if slices.ContainsFunc(n.Fields.List, func(f *ast.Field) bool { return `"`+jsonTag(f)+`"` == d.goType }) {
				root = g.schemaOf(p, n)
			}
		}
	})
	if root == nil {
		g.t.Fatalf("%s: %s has no such type", d.name, d.dir)
	}
	if d.format == "plans" { // the program writes a map with a list of the type
		return ofType("object", member{"properties", object{{"format", nil}, {"plans", ofType("array", member{"items", root})}}})
	}
	return root
}

// findType returns the declaration of a type, or nil. The comment of the declaration is in its Doc.
func (p *sourcePackage) findType(name string) *ast.TypeSpec {
	for _, f := range p.files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.GenDecl); ok {
				for _, s := range d.Specs {
					if s, ok := s.(*ast.TypeSpec); ok && s.Name.Name == name {
						s.Doc = cmp.Or(s.Doc, s.Comment, d.Doc)
						return s
					}
				}
			}
		}
	}
	return nil
}

func (p *sourcePackage) hasMethod(typeName, method string) bool {
	return slices.ContainsFunc(p.files, func(f *ast.File) bool {
		return slices.ContainsFunc(f.Decls, func(d ast.Decl) bool {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Recv == nil || fn.Name.Name != method {
				return false
			}
			return strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") == typeName
		})
	})
}

// resolve returns the declaration of a named type of this module, and its package.
func (g *schemaGenerator) resolve(p *sourcePackage, e ast.Expr) (*sourcePackage, *ast.TypeSpec) {
	switch e := e.(type) {
	case *ast.StarExpr:
		return g.resolve(p, e.X)
	case *ast.SelectorExpr:
		for _, f := range p.files {
			for _, i := range f.Imports {
				dir, own := strings.CutPrefix(stringValue(i.Path), module)
				if own && f.FileStart <= e.Pos() && e.Pos() < f.FileEnd && lastName(e.X) == importName(i) {
					return g.resolve(parsePackage(g.t, dir), e.Sel)
				}
			}
		}
	case *ast.Ident:
		if spec := p.findType(e.Name); spec != nil {
			return p, spec
		}
	}
	g.t.Fatalf("%s: no schema for the type %s in %s", g.document.name, types.ExprString(e), p.dir)
	return nil, nil
}

func importName(i *ast.ImportSpec) string {
	if i.Name != nil {
		return i.Name.Name
	}
	return path.Base(stringValue(i.Path))
}

var standardSchemas = map[string]object{
	"string":          ofType("string"),
	"bool":            ofType("boolean"),
	"float32":         ofType("number"),
	"float64":         ofType("number"),
	"any":             {},
	"json.RawMessage": {},
	"[]byte":          ofType("string", member{"contentEncoding", "base64"}).orNull(),
	"time.Time":       ofType("string", member{"format", "date-time"}),
	"time.Duration":   ofType("integer", member{"$comment", "nanoseconds"}),
}

var integerPattern = regexp.MustCompile(`^(u?int\d*|byte)$`)

// schemaOf returns the schema of a type expression in p.
func (g *schemaGenerator) schemaOf(p *sourcePackage, e ast.Expr) object {
	if s, ok := standardSchemas[types.ExprString(e)]; ok {
		return s
	}
	if integerPattern.MatchString(types.ExprString(e)) {
		return ofType("integer")
	}
	switch e := e.(type) {
	case *ast.StarExpr:
		return g.schemaOf(p, e.X).orNull()
	case *ast.ArrayType:
		s := ofType("array", member{"items", g.schemaOf(p, e.Elt)})
		if e.Len == nil {
			return s.orNull()
		}
		return s
	case *ast.MapType:
		return ofType("object", member{"additionalProperties", g.schemaOf(p, e.Value)}).orNull()
	case *ast.StructType:
		return ofType("object", member{"properties", g.properties(p, e)})
	}
	return g.reference(g.resolve(p, e))
}

// reference returns a schema that refers to a named type: to another file of the folder, or to a definition, which it
// adds. Types that only rename a number or a string get no definition.
func (g *schemaGenerator) reference(p *sourcePackage, spec *ast.TypeSpec) object {
	if spec.Assign.IsValid() {
		return g.schemaOf(p, spec.Type)
	}
	for _, d := range jsonDocuments {
		if d.format != "" && d.dir == p.dir && d.goType == spec.Name.Name && path.Dir(d.name) == path.Dir(g.document.name) {
			return object{{"$ref", path.Base(d.file())}}
		}
	}
	if g.names[spec] == "" {
		name := spec.Name.Name
		if g.defs.index(name) >= 0 {
			name = path.Base(p.dir) + "." + name
		}
		at := len(g.defs)
		g.names[spec], g.defs = name, append(g.defs, member{key: name})
		s := g.definition(p, spec)
		if len(s) == 1 && len(g.defs) == at+1 {
			g.names[spec], g.defs = "", g.defs[:at]
			return s
		}
		g.defs[at].value = s
	}
	return object{{"$ref", "#/$defs/" + g.names[spec]}}
}

// definition returns the schema of a named type.
func (g *schemaGenerator) definition(p *sourcePackage, spec *ast.TypeSpec) object {
	name := spec.Name.Name
	var s object
	switch {
	case p.hasMethod(name, "MarshalJSON"), name == "Obstacle":
		s = g.customSchema(p, name)
	case p.hasMethod(name, "MarshalText"):
		s = ofType("string")
	case lastName(spec.Type) == "string":
		s = append(ofType("string"), knownValues(p, name)...)
	default:
		s = g.schemaOf(p, spec.Type)
	}
	if len(s) == 1 {
		return s
	}
	keys := map[string]string{}
	if fields, ok := spec.Type.(*ast.StructType); ok {
		keys = g.namesWithEmbedded(p, fields)
		delete(keys, name)
	}
	return s.withDescription(p.withJSONNames(withoutSubject(commentText(spec.Doc), name), keys, ""))
}

// knownValues lists the constants of a string type. It allows other values, which later releases may add.
func knownValues(p *sourcePackage, typeName string) object {
	var values []string
	var described []object
	p.inspect(func(n ast.Node) {
		if v, ok := n.(*ast.ValueSpec); ok && v.Type != nil && lastName(v.Type) == typeName && len(v.Values) == 1 {
			values = append(values, stringValue(v.Values[0]))
			text := p.withJSONNames(withoutSubject(commentText(cmp.Or(v.Comment, v.Doc)), v.Names[0].Name), nil, "")
			described = append(described, object{{"const", values[len(values)-1]}}.withDescription(text))
		}
	})
	switch {
	case len(values) == 0:
		return nil
	case slices.ContainsFunc(described, func(o object) bool { return len(o) > 1 }):
		return object{{"anyOf", append(described, ofType("string"))}}
	}
	return object{{"examples", values}}
}

// customSchema returns the schema of a type that encodes itself.
func (g *schemaGenerator) customSchema(p *sourcePackage, name string) object {
	numbers := func(n int) object {
		return ofType("array", member{"items", ofType("number")}, member{"minItems", n}, member{"maxItems", n})
	}
	switch path.Base(p.dir) + "." + name {
	case "address.MaskedArgs":
		return ofType("array", member{"items", ofType("string")}).orNull()
	case "recordcmd.expiry":
		return standardSchemas["time.Time"].orNull().withDescription("The time at which the record expires; null means never.")
	case "recordcmd.value":
		return object{}.withDescription("A JSON value, or an object with a type tag such as bytes, float, $map or $geojson.")
	case "model.Estimate":
		return object{{"anyOf", []object{ofType("number"), numbers(3)}}}.withDescription("An exact number, or a range: [p10, p50, p90].")
	case "model.Dist":
		return ofType("array", member{"items", numbers(2)}).withDescription("A distribution: [[quantile, time], …].")
	case "planfile.Obstacle":
		return ofType("string", member{"anyOf", []object{g.schemaOf(p, ast.NewIdent("Outcome")), g.schemaOf(p, ast.NewIdent("Change"))}})
	case "planfile.Scenarios":
		return g.schemaOf(p, ast.NewIdent("scenarioTables"))
	case "fact.Fact":
		values := ofType("array", member{"items", object{}}).withDescription("Each is a name, a number, a list of either, " +
			`a number with its unit, such as {"bytes": 1024}, or another fact.`)
		return ofType("object", member{"properties", object{{"code", ofType("string")}, {"values", values}}},
			member{"required", []string{"code"}})
	case "planfile.StoreComparison":
		return g.schemaOf(p, p.findType("StoreComparison").Type)
	case "planfile.Plan":
		return g.schemaOf(p, p.findType("planJSON").Type)
	case "requirements.Requirements":
		return ofType("object").withDescription("A requirements file; ../requirements.md lists its keys.")
	case "catalog.MachineType":
		return g.catalogRowSchema()
	}
	g.t.Fatalf("%s.%s has a MarshalJSON method: add its schema to customSchema", p.dir, name)
	return nil
}

// catalogRowSchema takes the columns from the JSON of an empty row, which has them all.
func (g *schemaGenerator) catalogRowSchema() object {
	var row map[string]any
	text, err := json.Marshal(&catalog.MachineType{})
	if err = errors.Join(err, json.Unmarshal(text, &row)); err != nil {
		g.t.Fatal(err)
	}

	var columns object
	for _, name := range slices.Sorted(maps.Keys(row)) {
		schema := ofType("number").orNull()
		switch row[name].(type) {
		case string:
			schema = ofType("string")
		case bool:
			schema = ofType("boolean")
		}
		columns = append(columns, member{name, schema.withDescription(catalogColumns[name])})
	}
	return ofType("object", member{"properties", columns}).withDescription("A row of a catalog, by column. Unknown numbers are null.")
}

// catalogColumns describes the columns of a catalog. The comments of catalog.MachineType do not apply, because its units differ.
var catalogColumns = map[string]string{
	"type":                "the name of the machine type",
	"owned":               "the operator owns the devices and pays for their wear",
	"catalog":             "the catalog that lists the type",
	"nvme_n":              "the number of local devices",
	"nvme_gb":             "the capacity of each device, in 10^9 bytes",
	"read_iops":           "4 KiB reads per second, of all local devices together",
	"write_iops":          "writes per second, of all local devices together",
	"net_base_gbps":       "the sustained network bandwidth in each direction, in Gbit/s",
	"net_burst_gbps":      "the burst or best-effort network bandwidth, in Gbit/s",
	"od_usd_h":            "US dollars an hour, on demand",
	"ri1y_usd_h":          "US dollars an hour, reserved for one year",
	"ri3y_usd_h":          "US dollars an hour, reserved for three years",
	"spot_usd_h":          "US dollars an hour, as a spot machine",
	"read_mbps":           "the read bandwidth of all local devices together, in 10^6 bytes per second",
	"write_mbps":          "the write bandwidth of all local devices together, in 10^6 bytes per second",
	"dwpd":                "the rated drive writes per day",
	"cores":               "physical cores; null or 0 means as many as `vcpu`",
	"disk_iops":           "the machine's IOPS limit for all its network disks",
	"disk_mbps":           "the machine's bandwidth limit for all its network disks, in 10^6 bytes per second",
	"cpu_speed":           "the speed of one vCPU while all are busy, where 1 is an AMD Milan core",
	"act_ops":             "operations per second that all local devices together sustain in the ACT test",
	"shards":              "the shards that a managed service runs inside a node; null or 0 means one",
	"max_ops":             "the operations per second that a managed service publishes for a node",
	"net_pps":             "network packets per second in each direction",
	"reserved_memory_pct": "the memory that a managed service keeps free of data, in percent",
	"confidence":          "measured, published, derived or uncertain",
	"date":                `the date of the row, or "undated"`,
	"service":             "the managed service; empty for a plain machine",
	"engines":             `the stores that the service runs, with price factors, such as "redis valkey=0.8"; empty means all`,
	"region":              "the region that the prices apply to",
	"search":              `"on-request" if plans consider the type only when it is named or in use today`,
	"ri1y_date":           "the date of `ri1y_usd_h`, if it differs from `price_date`",
	"ri3y_date":           "the date of `ri3y_usd_h`, if it differs from `price_date`",
}

func jsonTag(f *ast.Field) string {
	if f.Tag == nil {
		return ""
	}
	return reflect.StructTag(stringValue(f.Tag)).Get("json")
}

// jsonNames returns the JSON name of each encoded field of a struct.
func jsonNames(s *ast.StructType) map[string]string {
	keys := map[string]string{}
	for _, f := range s.Fields.List {
		for _, name := range f.Names {
			if key, _, _ := strings.Cut(jsonTag(f), ","); key != "-" && name.IsExported() {
				keys[name.Name] = cmp.Or(key, name.Name)
			}
		}
	}
	return keys
}

// embeddedStruct returns the struct that a field embeds, and its package.
func (g *schemaGenerator) embeddedStruct(p *sourcePackage, f *ast.Field) (*sourcePackage, *ast.StructType) {
	from, spec := g.resolve(p, f.Type)
	for lastName(spec.Type) != "" {
		from, spec = g.resolve(from, spec.Type)
	}
	return from, spec.Type.(*ast.StructType)
}

// namesWithEmbedded is like jsonNames, but includes the fields of embedded structs.
func (g *schemaGenerator) namesWithEmbedded(p *sourcePackage, s *ast.StructType) map[string]string {
	keys := map[string]string{}
	for _, f := range s.Fields.List {
		if len(f.Names) == 0 && jsonTag(f) == "" {
			maps.Copy(keys, g.namesWithEmbedded(g.embeddedStruct(p, f)))
		}
	}
	maps.Copy(keys, jsonNames(s))
	return keys
}

// properties returns the schemas of the fields of a struct, including those of embedded structs.
func (g *schemaGenerator) properties(p *sourcePackage, s *ast.StructType) (list object) {
	keys, known := jsonNames(s), g.namesWithEmbedded(p, s)
	add := func(m member, shadows bool) {
		if i := list.index(m.key); i < 0 {
			list = append(list, m)
		} else if shadows {
			list[i] = m
		}
	}
	above := "" // the latest comment above a field, which may also describe the next fields
	for _, f := range s.Fields.List {
		key, options, _ := strings.Cut(jsonTag(f), ",")
		above = cmp.Or(commentText(f.Doc), above)
		if len(f.Names) == 0 && key == "" {
			for _, m := range g.properties(g.embeddedStruct(p, f)) {
				add(m, false)
			}
		} else if len(f.Names) == 0 && key != "-" {
			add(member{key, g.schemaOf(p, f.Type)}, true)
		}
		for _, name := range f.Names {
			if keys[name.Name] == "" {
				continue
			}
			text := commentText(f.Comment)
			if f.Doc != nil || slices.Contains(wordPattern.FindAllString(above, -1), name.Name) {
				text = strings.TrimSpace(above + " " + text)
			}
			add(member{keys[name.Name], g.fieldSchema(p, f.Type, options).withDescription(p.withJSONNames(text, known, options))}, true)

			// Package planfile adds the sentences of such a field when it encodes a document.
			if plain, isCoded := strings.CutSuffix(keys[name.Name], "_coded"); isCoded && lastName(f.Type) == "List" {
				add(member{plain, ofType("array", member{"items", ofType("string")}).withDescription("The sentences of " + key + ".")}, true)
			} else if isCoded {
				add(member{plain, ofType("string").withDescription("The sentence of " + key + ".")}, true)
			}
		}
	}
	return list
}

// fieldSchema returns the schema of a field with the given options of its tag. A field that is omitted when it is empty
// is never null.
func (g *schemaGenerator) fieldSchema(p *sourcePackage, e ast.Expr, options string) object {
	if strings.Contains(options, "string") {
		return ofType("string")
	}
	if !strings.Contains(options, "omit") {
		return g.schemaOf(p, e)
	}
	if pointer, ok := e.(*ast.StarExpr); ok {
		return g.schemaOf(p, pointer.X)
	}
	s := g.schemaOf(p, e)
	if len(s) > 0 && s[0].key == "type" {
		if names, nullable := s[0].value.([]string); nullable {
			return ofType(names[0], s[1:]...)
		}
	}
	return s
}
