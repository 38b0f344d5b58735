package convert

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads"
	"headroom/workloads/template"
)

// Tools names the programs whose command lines can be converted.
const Tools = "memtier_benchmark, valkey-benchmark or redis-benchmark"

// stageLength is the duration of each of several tests that are limited by a number of requests.
const stageLength = 10 * time.Second

// benchmark is what one command line of another tool does.
type benchmark struct {
	operations []operation
	inSequence bool // the operations are separate tests, and not a mix
	valueSize  workloads.Size
	randomData bool
	clients    int64 // the total over all threads
	pipeline   int64
	requests   int64 // the total number of commands, or that of each test in a sequence; zero if duration applies
	duration   time.Duration
	flags      []string // further flags of run
}

// operation is a template, in which valueMark stands for a value.
type operation struct {
	name     string
	commands []string
	weight   int64
}

// valueMark cannot be part of other text, because template.Quote escapes it.
const valueMark = "\x00"

// scriptConverter builds a workload from command lines.
type scriptConverter struct {
	w         *workloads.Workload
	notes     []Note
	line      int
	isLoading bool  // the current line loads data for a later one
	err       error // the first invalid option value
}

// parserOf returns the parser for the arguments of a program, or nil.
func (c *scriptConverter) parserOf(program string) func([]string) (*benchmark, error) {
	switch path.Base(program) {
	case "memtier_benchmark":
		return c.parseMemtier
	case "valkey-benchmark", "redis-benchmark":
		return c.parseValkeyBenchmark
	case "valkey-cli", "redis-cli":
		return c.parseCLI
	}
	return nil
}

// IsScript reports whether text starts with a command line that Script converts.
func IsScript(text string) bool {
	lines, _ := splitScript(text)
	return len(lines) > 0 && new(scriptConverter).parserOf(lines[0].words[0]) != nil
}

// Script converts command lines of Tools in the syntax of a shell. The last one is the measured load. The earlier ones,
// which may also be valkey-cli or redis-cli, become its load steps.
func Script(name, text string) (*workloads.Workload, []Note, error) {
	lines, err := splitScript(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return convertLines(name, lines)
}

// CommandLine is like Script for the words of one command line.
func CommandLine(words []string) (*workloads.Workload, []Note, error) {
	return convertLines(path.Base(words[0]), []commandLine{{words: words}})
}

func convertLines(name string, lines []commandLine) (*workloads.Workload, []Note, error) {
	w, err := workloads.Parse(name, []byte("version: 1"))
	if err != nil {
		return nil, nil, err
	}
	w.Name = WorkloadName(name)
	c := &scriptConverter{w: w}
	for i, l := range lines {
		c.line, c.isLoading = l.line, i < len(lines)-1
		if err := c.convertLine(l.words); err != nil {
			if l.line > 0 {
				name = fmt.Sprintf("%s:%d", name, l.line)
			}
			return nil, c.notes, fmt.Errorf("%s: %w", name, err)
		}
	}
	// Parsing the result applies the limits of a file, too.
	if w, err = workloads.Parse("the result", w.YAML()); err == nil {
		err = w.Validate()
	}
	if err != nil {
		return nil, c.notes, fmt.Errorf("%s: it does not describe a valid workload: %w", name, err)
	}
	return w, c.notes, nil
}

func (c *scriptConverter) convertLine(words []string) error {
	parse := c.parserOf(words[0])
	if parse == nil {
		return fmt.Errorf("%.60q is not %s", words[0], Tools)
	}
	b, err := parse(words[1:])
	if err = cmp.Or(c.err, err); err != nil {
		return err
	}
	var totalWeight int64
	for _, op := range b.operations {
		totalWeight += op.weight * int64(len(op.commands))
	}
	for _, op := range b.operations {
		t, err := c.parseOperation(b, op)
		switch {
		case err != nil:
		case c.isLoading && b.inSequence:
			err = c.addLoadStep(t, b.requests/int64(len(op.commands)))
		case c.isLoading:
			err = c.addLoadStep(t, int64(math.Ceil(float64(b.requests)*float64(op.weight)/float64(totalWeight))))
		default:
			err = c.addCommand(op, t)
		}
		if err != nil {
			return err
		}
	}
	if !c.isLoading {
		c.finishMix(b)
		c.noteRunFlags(b)
	}
	return nil
}

func (c *scriptConverter) parseOperation(b *benchmark, op operation) (*template.Template, error) {
	value := "{filler"
	if b.randomData {
		value = "{value"
	}
	if c.isLoading {
		value += ":" + strings.ReplaceAll(b.valueSize.String(), " ", "")
	}
	commands := make([]string, len(op.commands))
	for i, command := range op.commands {
		commands[i] = strings.ReplaceAll(command, valueMark, value+"}")
	}
	t, err := template.Parse(commands...)
	if err == nil && t.Risk != "" {
		c.note(t.Name(0), Flag, "--overwrite, because %s", t.Risk)
	}
	return t, err
}

func (c *scriptConverter) addLoadStep(t *template.Template, times int64) error {
	if t.Risk == template.ScriptRisk && len(t.Keys()) == 0 {
		return errors.New("the script loads keys that it does not declare, so they would lack the key prefix; load them with commands")
	}
	if times == 0 {
		c.note(t.Name(0), Close, "the load is limited by time; the workload sends the command once for each key")
	}
	c.w.LoadSteps = append(c.w.LoadSteps, workloads.LoadStep{Template: t, Times: times})
	return nil
}

func (c *scriptConverter) addCommand(op operation, t *template.Template) error {
	base := cmp.Or(op.name, strings.ReplaceAll(t.Name(0), ".", "_"))
	if len(t.Commands) > 1 && t.Name(len(t.Commands)-1) == "EXEC" {
		base = "transaction"
	}
	name := base
	for n := 2; slices.ContainsFunc(c.w.Commands, func(other workloads.Command) bool { return other.Name == name }); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	if len(t.Commands) > 1 {
		c.note(name, Close, "its %d commands are sent together and count as one operation", len(t.Commands))
	}
	id, err := c.w.AddCommand(name, t)
	if err == nil {
		c.w.Mix[id] = float64(op.weight)
	}
	return err
}

// finishMix converts the weights of the mix to percentages, and gives each test of a sequence a stage.
func (c *scriptConverter) finishMix(b *benchmark) {
	w, sum := c.w, 0.0
	w.ValueSize = b.valueSize
	for _, weight := range w.Mix {
		sum += weight
	}
	for op := range w.Mix {
		w.Mix[op] = math.Round(w.Mix[op]/sum*1e8) / 1e6
	}
	if !b.inSequence || len(w.Commands) == 1 {
		return
	}
	for i, command := range w.Commands {
		s := workloads.Stage{Name: command.Name, Duration: cmp.Or(b.duration, stageLength), Factor: 1, RampTo: -1, RampToFactor: -1}
		s.Mix[workloads.FirstCommand+workloads.Op(i)] = 100
		w.Stages = append(w.Stages, s)
	}
	c.note("-t", Close, "each test is a stage of %v, so its rate over the whole run is lower than in its stage", w.Stages[0].Duration)
}

func (c *scriptConverter) noteRunFlags(b *benchmark) {
	flags := fmt.Sprintf("--connections %d --pipeline %d", b.clients, b.pipeline)
	if b.duration > 0 && len(c.w.Stages) == 0 {
		flags += fmt.Sprintf(" --duration %.0fs", b.duration.Seconds())
	} else if b.duration == 0 {
		c.note("-n", Dropped, "a run ends after --duration, and not after %d requests", b.requests)
	}
	c.note("run", Flag, "%s", strings.Join(append([]string{flags}, b.flags...), " "))
}

// note adds a note on the current line, unless an earlier line has the same.
func (c *scriptConverter) note(key string, kind Kind, format string, args ...any) {
	n := Note{Line: c.line, Key: key, Kind: kind, Text: fmt.Sprintf(format, args...)}
	if !slices.ContainsFunc(c.notes, func(other Note) bool { return other.Key == n.Key && other.Text == n.Text }) {
		c.notes = append(c.notes, n)
	}
}

// maxOptionValue bounds counts in options, so that the product of two cannot overflow.
const maxOptionValue = 1 << 31

// number parses the value of an option. After an error, it returns least and sets c.err.
func (c *scriptConverter) number(o option, least, limit int64) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(o.value), 10, 64)
	if err != nil || n < least || n > limit {
		c.err = cmp.Or(c.err, fmt.Errorf("%s %.40q: want a number from %d to %d", o.name, o.value, least, limit))
		return least
	}
	return n
}

func (c *scriptConverter) count(o option) int64 { return c.number(o, 1, maxOptionValue) }

func (c *scriptConverter) size(o option, text string) workloads.Size {
	size, err := workloads.ParseSize(text)
	if err = cmp.Or(err, size.Validate()); err != nil {
		c.err = cmp.Or(c.err, fmt.Errorf("%s: %w", o.name, err))
	}
	return size
}

// keySpaceName returns the name of a key space like k, and adds the key space unless the workload has it.
func (c *scriptConverter) keySpaceName(k workloads.KeySpace) string {
	for _, have := range c.w.KeySpaces {
		if have.Count == k.Count && have.First == k.First && have.Digits == k.Digits &&
			have.Keys.Distribution == k.Keys.Distribution && have.Keys.Exponent == k.Keys.Exponent {
			return have.Name
		}
	}
	k.Name = fmt.Sprintf("n%d", len(c.w.KeySpaces)+1)
	c.w.KeySpaces = append(c.w.KeySpaces, k)
	return k.Name
}

// placeholder returns the placeholder for draw n, counted from 1, of a key space.
func placeholder(keySpace string, n int) string {
	if n == 1 {
		return "{" + keySpace + "}"
	}
	return fmt.Sprintf("{%s#%d}", keySpace, n)
}

// quotePart is template.Quote for a part of an argument, which may be empty.
func quotePart(text string) string {
	if text == "" {
		return ""
	}
	return template.Quote(text)
}

// connectionFlags maps the options that describe the connection to the flags that replace them.
var connectionFlags = map[string]string{
	"-h": "--target", "--host": "--target", "--server": "--target", "-s": "--target", "-S": "--target", "--unix-socket": "--target",
	"-p": "--target", "--port": "--target", "-u": "--target", "--uri": "--target", "--select-db": "--target", "--dbnum": "--target",
	"-a": "--target-password-file", "--authenticate": "--target-password-file", "--user": "--target-user",
	"--tls": "--target-tls", "--insecure": "--insecure", "--tls-skip-verify": "--insecure",
	"--cacert": "--target-ca", "--cert": "--target-cert", "--key": "--target-key", "--seed": "--seed",
}

// noteOther names an option that is not part of a workload. It omits the value, which may be a password. irrelevant lists
// the options that need no note, because they do not affect the load.
func (c *scriptConverter) noteOther(o option, irrelevant string) {
	switch flag := connectionFlags[o.name]; {
	case slices.Contains(strings.Fields(irrelevant), o.name):
	case flag != "":
		c.note(o.name, Flag, "%s", flag)
	default:
		c.note(o.name, Dropped, "a workload has no such setting")
	}
}

// parseCLI reads a command of valkey-cli or redis-cli.
func (c *scriptConverter) parseCLI(args []string) (*benchmark, error) {
	options, args := splitOptions(args, "-c -2 -3 --tls --insecure --no-auth-warning --raw --no-raw")
	if len(args) == 0 || !c.isLoading {
		return nil, fmt.Errorf("want a command that loads data, followed by a line of %s", Tools)
	}
	b := &benchmark{requests: 1}
	for _, o := range options {
		if o.name == "-r" {
			b.requests = c.count(o)
			continue
		}
		c.noteOther(o, "-c -2 -3 --no-auth-warning --raw --no-raw")
	}
	quoted := make([]string, len(args))
	for i, arg := range args {
		quoted[i] = template.Quote(arg)
	}
	b.operations = []operation{{commands: []string{strings.Join(quoted, " ")}, weight: 1}}
	return b, nil
}
