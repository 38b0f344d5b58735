package convert

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads"
	"headroom/workloads/keys"
	"headroom/workloads/template"
)

const (
	// valkeyIgnoredOptions lists the options that concern only the output or the tool's own threads and routing.
	valkeyIgnoredOptions = `-q --csv --precision --threads -e`
	valkeySwitches       = `-q --csv --cluster -e -l -I -x -3 --tls --insecure --enable-tracking --sequential --mptcp --fuzz`
	// valkeyDigits is the width of the numbers that replace __rand_int__.
	valkeyDigits = 12
)

// valkeyTests lists the built-in tests in the order in which they run. See builtInCommand for <tag> and <score>.
var valkeyTests = []struct{ name, command string }{
	{"ping_inline", "PING"},
	{"ping_mbulk", "PING"},
	{"set", "SET key<tag>:__rand_int__ __data__"},
	{"get", "GET key<tag>:__rand_int__"},
	{"incr", "INCR counter<tag>:__rand_int__"},
	{"lpush", "LPUSH mylist<tag> __data__"},
	{"rpush", "RPUSH mylist<tag> __data__"},
	{"lpop", "LPOP mylist<tag>"},
	{"rpop", "RPOP mylist<tag>"},
	{"sadd", "SADD myset<tag> element:__rand_int__"},
	{"hset", "HSET myhash<tag> element:__rand_int__ __data__"},
	{"spop", "SPOP myset<tag>"},
	{"zadd", "ZADD myzset<tag> <score> element:__rand_int__"},
	{"zpopmin", "ZPOPMIN myzset<tag>"},
	{"lrange_fill", "LPUSH mylist<tag> __data__"},
	{"lrange_100", "LRANGE mylist<tag> 0 99"},
	{"lrange_300", "LRANGE mylist<tag> 0 299"},
	{"lrange_500", "LRANGE mylist<tag> 0 499"},
	{"lrange_600", "LRANGE mylist<tag> 0 599"},
	{"mset", "MSET" + strings.Repeat(" key<tag>:__rand_int__ __data__", 10)},
	{"mget", "MGET" + strings.Repeat(" key<tag>:__rand_int__", 10)},
	{"xadd", "XADD mystream<tag> * myfield __data__"},
}

// valkeyBenchmark holds the options of valkey-benchmark or redis-benchmark.
type valkeyBenchmark struct {
	benchmark
	c     *scriptConverter
	keys  workloads.KeySpace // its Count is zero without -r
	tests []string           // nil selects all
}

func (c *scriptConverter) parseValkeyBenchmark(args []string) (*benchmark, error) {
	v := &valkeyBenchmark{
		benchmark: benchmark{valueSize: workloads.FixedSize(3), clients: 50, pipeline: 1, requests: 100_000, inSequence: true},
		c:         c, keys: workloads.NewKeySpace("", 0),
	}
	v.keys.Digits = valkeyDigits
	options, args := splitOptions(args, valkeySwitches)
	for _, o := range options {
		if err := v.setOption(o); err != nil {
			return nil, err
		}
	}
	if len(args) > 0 {
		v.operations = []operation{v.translate(args)}
		return &v.benchmark, nil
	}
	v.addTests()
	if len(v.operations) == 0 {
		return nil, errors.New("-t: none of the tests can be converted")
	}
	return &v.benchmark, nil
}

func (v *valkeyBenchmark) setOption(o option) error {
	switch c := v.c; o.name {
	case "-c":
		v.clients = c.count(o)
	case "-P":
		v.pipeline = c.count(o)
	case "-n":
		v.requests = c.count(o)
	case "--duration":
		v.requests, v.duration = 0, time.Duration(c.count(o))*time.Second
	case "--warmup":
		c.useFlag(o, "warmup", fmt.Sprintf("%ds", c.count(o)))
	case "--rps":
		v.rate = c.count(o)
	case "--cluster":
		v.sharesClients = true
	case "-k":
		if o.value == "0" {
			c.useFlag(o, "reconnect-interval", "1")
		}
	case "--rfr":
		if o.value != "no" {
			c.useFlag(o, "read-from", "replica")
		}
	case "-d":
		v.valueSize = c.size(o, o.value)
	case "-r":
		v.keys.Count = c.number(o, 0, workloads.MaxRecords)
	case "--sequential":
		v.keys.Keys.Distribution = keys.Sequential
	case "-t":
		v.tests = strings.Split(strings.ToLower(o.value), ",")
	case "-I", "-x", "--fuzz":
		return fmt.Errorf("%s: the command line does not say which commands are sent", o.name)
	default:
		c.noteIgnoredOption(o, valkeyIgnoredOptions)
	}
	return nil
}

// addTests adds the selected built-in tests.
func (v *valkeyBenchmark) addTests() {
	unknown := slices.Clone(v.tests)
	if v.tests == nil {
		unknown = []string{"function_load", "fcall"}
	}
	selectsRange := slices.ContainsFunc(v.tests, func(name string) bool { return strings.HasPrefix(name, "lrange") })
	for _, test := range valkeyTests {
		group, _, _ := strings.Cut(test.name, "_")
		selects := func(name string) bool { return name == test.name || name == group }
		if v.tests != nil && !slices.ContainsFunc(v.tests, selects) && !(test.name == "lrange_fill" && selectsRange) {
			continue
		}
		unknown = slices.DeleteFunc(unknown, selects)
		op := v.translate(v.builtInCommand(test.command))
		op.name = strings.ToUpper(test.name)
		v.operations = append(v.operations, op)
		if test.name == "ping_inline" {
			v.c.note(op.name, Approximated, "it is sent like PING_MBULK")
		}
	}
	for _, name := range unknown {
		v.c.note("test "+name, Dropped, "write its commands as a template")
	}
}

// builtInCommand returns the words of a test. Its keys have a hash tag only on a cluster, and its scores vary only with -r.
func (v *valkeyBenchmark) builtInCommand(text string) []string {
	return strings.Fields(strings.NewReplacer("<tag>", ifElse(v.sharesClients, ":{tag}", ""),
		"<score>", ifElse(v.keys.Count > 0, "__rand_int__", "0")).Replace(text))
}

var valkeyPlaceholder = regexp.MustCompile(`__rand_(int|1st|2nd|3rd|[4-9]th)__|__data__|\{tag\}`)

// translate converts commands that are separated by ";". A leading number repeats a command.
func (v *valkeyBenchmark) translate(args []string) operation {
	op := operation{weight: 1}
	drawOf := map[string]int{}
	for len(args) > 0 {
		end := slices.Index(append(slices.Clip(args), ";"), ";")
		command, repeat := args[:end], 1
		args = args[min(end+1, len(args)):]
		if len(command) > 1 {
			if n, err := strconv.Atoi(command[0]); err == nil {
				command, repeat = command[1:], min(n, template.MaxCommands+1)
			}
		}
		for range repeat {
			words := make([]string, len(command))
			for i, arg := range command {
				words[i] = v.translateArg(arg, drawOf)
			}
			op.commands = append(op.commands, strings.Join(words, " "))
		}
	}
	return op
}

// tagPlaceholder returns the placeholder for {tag}, which the tool replaces with the hash tag of a random slot in each
// request. There are fewer tags if the keys would otherwise be too many.
func (v *valkeyBenchmark) tagPlaceholder() string {
	const name, slots = "tag", 16384
	if _, ok := v.c.w.KeySpace(name); !ok {
		v.c.w.KeySpaces = append(v.c.w.KeySpaces, workloads.NewKeySpace(name, min(slots, workloads.MaxRecords/max(v.keys.Count, 1))))
	}
	return "{{" + name + "}}"
}

// translateArg converts one argument. drawOf maps each random number that the operation has used so far to its n for
// placeholder.
func (v *valkeyBenchmark) translateArg(arg string, drawOf map[string]int) string {
	if arg == "" {
		return template.Quote(arg)
	}
	var b strings.Builder
	literals := valkeyPlaceholder.Split(arg, -1)
	for i, name := range valkeyPlaceholder.FindAllString(arg, -1) {
		b.WriteString(quotePart(literals[i]))
		switch {
		case name == "__data__":
			b.WriteString(valueMark)
		case name == "{tag}" && v.sharesClients:
			b.WriteString(v.tagPlaceholder())
		case name == "{tag}" || v.keys.Count == 0: // the tool replaces them only with --cluster and -r
			b.WriteString(template.Quote(name))
		default:
			if name == "__rand_int__" {
				name = strconv.Itoa(len(drawOf)) // each occurrence is drawn separately
			}
			if drawOf[name] == 0 {
				drawOf[name] = len(drawOf) + 1
			}
			b.WriteString(placeholder(v.c.keySpaceName(v.keys), drawOf[name]))
		}
	}
	return b.String() + quotePart(literals[len(literals)-1])
}
