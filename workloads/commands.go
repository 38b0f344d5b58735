package workloads

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"headroom/workloads/keys"
	"headroom/workloads/template"
)

const (
	// MaxCommands bounds the named command templates of a workload. Each has histograms of its own.
	MaxCommands = 32
	// maxKeySpaces bounds the named key spaces of a workload.
	maxKeySpaces = 128
	// maxDigits bounds the width to which a number is padded.
	maxDigits = 20
	// defaultMembers is the size of the key space "member" in a workload that does not define it.
	defaultMembers = 1000
	// maxRequestBytes limits the total size of the values in one operation, which a worker holds in memory.
	maxRequestBytes = 16 << 20
)

// Command is a command template with the name that it has in the mix and in results.
type Command struct {
	Name string
	*template.Template
}

// KeySpace is a range of numbers from which the placeholder {Name} in a command template is drawn.
type KeySpace struct {
	Name         string
	Count, First int64 // the numbers are First to First+Count-1
	Digits       int   // the width to which they are padded with zeros
	Repeat       int   // the consecutive operations that use each number; zero means one
	SetsSize     bool  // the size of the operation's values grows linearly with the number
	Keys         KeySpec
}

// NewKeySpace returns a key space with count equally likely numbers, starting at zero.
func NewKeySpace(name string, count int64) KeySpace {
	return KeySpace{Name: name, Count: count, Keys: defaultWorkload().Keys}
}

// Chooser returns a new chooser for one worker. It draws from zero to Count-1.
func (k *KeySpace) Chooser(at ChooserContext) (keys.Chooser, error) {
	return (&Workload{Records: k.Count, Keys: k.Keys}).Chooser(at)
}

// LoadStep is a template that writes data before the measurement.
type LoadStep struct {
	*template.Template
	// Times is how often the template is sent, with numbers drawn as in a run. Zero means once for each
	// combination of the numbers of its key spaces.
	Times int64
}

// OpName returns the name of an operation in files, flags and run folders.
func (w *Workload) OpName(op Op) string {
	if c := w.Command(op); c != nil {
		return c.Name
	}
	return op.String()
}

// Command returns the command of an operation, or nil if the operation has none.
func (w *Workload) Command(op Op) *Command {
	if i := int(op) - int(FirstCommand); i >= 0 && i < len(w.Commands) {
		return &w.Commands[i]
	}
	return nil
}

func (w *Workload) opNames() []string {
	names := slices.Clone(opNames[:])
	for _, c := range w.Commands {
		names = append(names, c.Name)
	}
	return names
}

// IssuedCommands returns the commands that occur in the mix or in that of a stage.
func (w *Workload) IssuedCommands() (list []Command) {
	for i, c := range w.Commands {
		if w.IssuesOp(FirstCommand + Op(i)) {
			list = append(list, c)
		}
	}
	return list
}

// UsesRecords reports whether the workload needs its records, which it does unless it issues only commands.
func (w *Workload) UsesRecords() bool {
	for op := range FirstCommand {
		if w.IssuesOp(op) {
			return true
		}
	}
	return len(w.Commands) == 0
}

// Templates returns the templates of all commands and load steps.
func (w *Workload) Templates() (list []*template.Template) {
	for _, c := range w.Commands {
		list = append(list, c.Template)
	}
	for _, s := range w.LoadSteps {
		list = append(list, s.Template)
	}
	return list
}

// KeySpace returns the key space of a placeholder. Records and Keys describe the key space "key".
func (w *Workload) KeySpace(name string) (_ KeySpace, ok bool) {
	switch i := slices.IndexFunc(w.KeySpaces, func(k KeySpace) bool { return k.Name == name }); {
	case i >= 0:
		return w.KeySpaces[i], true
	case name == "key":
		return KeySpace{Name: name, Count: w.Records, Keys: w.Keys}, true
	case name == "member":
		return NewKeySpace(name, defaultMembers), true
	}
	return KeySpace{}, false
}

// SizeOf returns the size of a {value} or {filler} placeholder.
func (w *Workload) SizeOf(p template.Part) (Size, error) {
	if p.Text == "" {
		return w.ValueSize, nil
	}
	size, err := ParseSize(p.Text)
	if err != nil {
		return size, err
	}
	return size, size.Validate()
}

// LoadCount returns how many operations a load step sends. A result above MaxRecords may be less than the true count.
func (w *Workload) LoadCount(s LoadStep) int64 {
	if s.Times > 0 {
		return s.Times
	}
	indexes := slices.DeleteFunc(s.Parts(), func(p template.Part) bool { return p.Kind != template.KeySpaceNumber })
	return w.keyPattern(indexes).Count()
}

// LoadTotal returns the number of records that a load writes. Each operation of a load step counts as one.
func (w *Workload) LoadTotal() int64 {
	if w.UsesRecords() {
		return w.Records + w.LoadStepsTotal()
	}
	return w.LoadStepsTotal()
}

// LoadStepsTotal returns the number of operations of all load steps.
func (w *Workload) LoadStepsTotal() (n int64) {
	for _, s := range w.LoadSteps {
		n += w.LoadCount(s)
	}
	return n
}

// LoadedScripts returns the scripts that the load steps pass to SCRIPT LOAD.
func (w *Workload) LoadedScripts() (scripts []string) {
	for _, s := range w.LoadSteps {
		scripts = append(scripts, s.LoadedScripts()...)
	}
	return scripts
}

// KeyPatterns returns the patterns of all keys that the commands and load steps can use. A few may overlap.
func (w *Workload) KeyPatterns() (list []KeyPattern) {
	for _, t := range w.Templates() {
		for _, key := range t.Keys() {
			list = AddKeyPattern(list, w.keyPattern(key.Parts))
		}
	}
	return list
}

var (
	commandNamePattern  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,31}$`)
	keySpaceNamePattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)
)

// AddCommand adds a command and returns its Op. The command's share of the mix is initially zero.
func (w *Workload) AddCommand(name string, t *template.Template) (Op, error) {
	switch {
	case len(w.Commands) == MaxCommands:
		return 0, fmt.Errorf("more than %d commands", MaxCommands)
	case !commandNamePattern.MatchString(name):
		return 0, errors.New("want a name of at most 32 letters, digits, dashes and underscores that starts with a letter")
	case slices.Contains(w.opNames(), name) || strings.EqualFold(name, "all"):
		return 0, errors.New("the name belongs to another operation")
	}
	w.Commands = append(w.Commands, Command{name, t})
	return FirstCommand + Op(len(w.Commands)-1), nil
}

func (w *Workload) validateCommands() error {
	if len(w.Commands) == 0 && len(w.KeySpaces)+len(w.LoadSteps) > 0 {
		return errors.New("key-spaces and load need commands")
	}
	if len(w.Commands) > 0 && w.Keys.DependsOnPlacement() {
		return fmt.Errorf("keys.distribution %s cannot be combined with commands", w.Keys.Distribution)
	}

	for _, k := range w.KeySpaces {
		if err := k.validate(); err != nil {
			return fmt.Errorf("key-spaces.%s: %w", k.Name, err)
		}
	}
	for _, c := range w.Commands {
		if err := w.validateTemplate(c.Template); err != nil {
			return fmt.Errorf("commands.%s: %w", c.Name, err)
		}
	}

	for i, s := range w.LoadSteps {
		if err := w.validateTemplate(s.Template); err != nil {
			return fmt.Errorf("load step %d: %w", i+1, err)
		}
		if w.LoadCount(s) > MaxRecords {
			return fmt.Errorf("load step %d: more than %d operations; limit them with times", i+1, int64(MaxRecords))
		}
	}
	return nil
}

// DrawsByPosition reports whether the random keys of a command depend only on the seed and on its position in the run.
func (w *Workload) DrawsByPosition() bool {
	return w.Rotation > 0 || slices.ContainsFunc(w.KeySpaces, func(k KeySpace) bool { return k.Repeat > 1 })
}

// validateRotation checks that each share of each mix is a whole number of the operations in one round, to within 1%.
func (w *Workload) validateRotation() error {
	shares := slices.Clone(w.Mix[:])
	for _, s := range w.Stages {
		shares = append(shares, s.Mix[:]...)
	}

	for _, share := range shares {
		if n := share / 100 * float64(w.Rotation); math.Abs(n-math.Round(n)) > n/100 {
			return fmt.Errorf("rotation: %v %% of %d operations is not a whole number; rotation 0 draws them at random", share, w.Rotation)
		}
	}
	return nil
}

func (k *KeySpace) validate() error {
	switch {
	case k.Count < 1 || k.Count > MaxRecords:
		return fmt.Errorf("count: %d, want 1 to %d", k.Count, int64(MaxRecords))
	case k.First < 0 || k.First > 1<<60:
		return fmt.Errorf("first: %d, want 0 to %d", k.First, int64(1<<60))
	case k.Digits > maxDigits:
		return fmt.Errorf("digits: %d, want at most %d", k.Digits, maxDigits)
	case k.Keys.DependsOnPlacement():
		return fmt.Errorf("the distribution %s applies only to records", k.Keys.Distribution)
	}
	_, err := k.Chooser(ChooserContext{})
	return err
}

// validateTemplate checks the placeholders of t, the size of its values and the names of its keys.
func (w *Workload) validateTemplate(t *template.Template) error {
	valueBytes := 0
	for _, p := range t.Parts() {
		switch p.Kind {
		case template.KeySpaceNumber:
			if _, ok := w.KeySpace(p.Text); !ok {
				known := []string{"key", "member", "int", "value", "filler"}
				for _, k := range w.KeySpaces {
					known = append(known, k.Name)
				}
				return fmt.Errorf("unknown placeholder {%s}%s", p.Text,
					cmp.Or(didYouMean(p.Text, known), "; define it in key-spaces, or put literal braces in single quotes"))
			}
		case template.Value, template.Filler:
			size, err := w.SizeOf(p)
			if err != nil {
				return fmt.Errorf("the size of a value: %w", err)
			}
			valueBytes += int(size.Max)
		}
	}
	if valueBytes > maxRequestBytes {
		return fmt.Errorf("its values take up to %d bytes, want at most %d", valueBytes, maxRequestBytes)
	}

	for _, key := range t.Keys() {
		p := w.keyPattern(key.Parts)
		if p.Count() > MaxRecords {
			return fmt.Errorf("a key has more than %d possible names", int64(MaxRecords))
		}

		name := string(p.AppendName(nil, 0))
		collidesWithRecord := w.UsesRecords() && recordNamePattern.MatchString(name)
		if name == "manifest" || collidesWithRecord {
			return fmt.Errorf("the key %q is reserved for the generator's records; start it with a word such as \"list:\"", name)
		}
	}
	return nil
}

// recordNamePattern matches the keys of records and their counters, without the key prefix.
var recordNamePattern = regexp.MustCompile(`^[0-9]+(:n)?$`)
