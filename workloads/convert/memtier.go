package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads"
	"headroom/workloads/keys"
	"headroom/workloads/template"
)

const (
	// memtierIgnoredOptions lists the options that concern only the output, or describe what the generator always does.
	memtierIgnoredOptions = `--hide-histogram --print-percentiles --print-all-runs --show-config -o --out-file --json-out-file
		--client-stats --hdr-file-prefix --command-stats-breakdown -D --debug --cluster-mode --distinct-client-seed --randomize
		--reconnect-on-error`
	memtierSwitches = `--hide-histogram --print-all-runs --show-config -D --debug --cluster-mode --distinct-client-seed
		--randomize --reconnect-on-error -R --random-data --tls --tls-skip-verify -4 --ipv4 -6 --ipv6 --data-verify --verify-only
		--generate-keys --no-expiry --scan-incremental-iteration`
)

// memtier holds the options of memtier_benchmark.
type memtier struct {
	benchmark
	c                         *scriptConverter
	commands                  []memtierCommand
	threads, clientsPerThread int64
	requestsPerClient         int64 // zero for "allkeys"
	ratePerClient             int64
	keyMin, keyMax            int64
	keyPrefix                 string
	keyPattern                string // SET:GET
	zipfExponent              float64
	sets, gets, getKeys       int64
	expiry                    string // the placeholder for the TTL of a SET, or empty
}

// memtierCommand is a --command with its ratio and key pattern.
type memtierCommand struct {
	args    []string
	ratio   int64
	pattern string
}

func (c *scriptConverter) parseMemtier(args []string) (*benchmark, error) {
	m := &memtier{
		benchmark: benchmark{valueSize: workloads.FixedSize(32), pipeline: 1},
		c:         c, threads: 4, clientsPerThread: 50, requestsPerClient: 10_000,
		keyMax: 10_000_000, keyPrefix: "memtier-", keyPattern: "R:R", zipfExponent: 1, sets: 1, gets: 10,
	}
	options, rest := splitOptions(args, memtierSwitches)
	if len(rest) > 0 {
		return nil, fmt.Errorf("memtier_benchmark takes only options, but %d words follow them", len(rest))
	}
	for _, o := range options {
		if err := m.setOption(o); err != nil {
			return nil, fmt.Errorf("%s: %w", o.name, err)
		}
	}
	if m.keyMin > m.keyMax {
		return nil, errors.New("--key-minimum exceeds --key-maximum")
	}
	m.clients = m.threads * m.clientsPerThread
	m.rate = m.ratePerClient * m.clients
	if m.rate > 0 && slices.Contains(args, "--cluster-mode") {
		c.note("--rate-limiting", Approximated, "the rate applies to the whole cluster, and not to each of its servers")
	}
	if m.duration == 0 {
		m.requests = m.totalRequests()
	}
	if len(m.commands) == 0 {
		m.addSetAndGet()
	}
	return &m.benchmark, m.addOperations()
}

func (m *memtier) totalRequests() int64 {
	perClient := m.requestsPerClient
	if perClient == 0 {
		perClient = max(1, m.keyMax-m.keyMin)
		if m.keyPattern == "P:P" {
			perClient = perClient/m.clients + 1
		}
	}
	return min(perClient, workloads.MaxRecords+1) * m.clients
}

// maxThreadsOrClients bounds the threads, and the clients of each.
const maxThreadsOrClients = 1 << 15

func (m *memtier) setOption(o option) (err error) {
	switch c := m.c; o.name {
	case "-t", "--threads":
		m.threads = c.number(o, 1, maxThreadsOrClients)
	case "-c", "--clients":
		m.clientsPerThread = c.number(o, 1, maxThreadsOrClients)
	case "--pipeline":
		m.pipeline = c.count(o)
	case "--test-time":
		m.duration = time.Duration(c.count(o)) * time.Second
	case "-n", "--requests":
		if m.requestsPerClient = 0; o.value != "allkeys" {
			m.requestsPerClient = c.count(o)
		}
	case "--rate-limiting":
		m.ratePerClient = c.count(o)
	case "--reconnect-interval":
		c.useFlag(o, "reconnect-interval", fmt.Sprint(c.count(o)))
	case "-P", "--protocol":
		if strings.HasPrefix(o.value, "memcache") {
			return errors.New("command templates need Redis or Valkey; for memcached, write a workload with get and put")
		} else if o.value == "resp3" {
			c.note(o.name, Approximated, "the generator speaks RESP 2")
		}
	case "--key-minimum":
		m.keyMin = c.number(o, 0, 1<<60)
	case "--key-maximum":
		m.keyMax = c.number(o, 1, 1<<60)
	case "--key-prefix":
		m.keyPrefix = o.value
	case "--key-pattern":
		m.keyPattern = o.value
	case "--key-zipf-exp":
		m.zipfExponent, err = strconv.ParseFloat(o.value, 64)
	case "--data-import", "--monitor-input":
		return errors.New("a workload cannot read another file; 'run --replay' replays the output of MONITOR")
	default:
		return m.setRequestOption(o)
	}
	return err
}

// setRequestOption handles the options that describe commands and values.
func (m *memtier) setRequestOption(o option) error {
	switch c := m.c; o.name {
	case "--command":
		args, err := template.Split(o.value)
		if err != nil || len(args) == 0 {
			return cmp.Or(err, errors.New("no command"))
		}
		m.commands = append(m.commands, memtierCommand{args: args, ratio: 1, pattern: "R"})
	case "--command-ratio", "--command-key-pattern":
		if len(m.commands) == 0 {
			return errors.New("it must follow a --command")
		}
		if last := &m.commands[len(m.commands)-1]; o.name == "--command-ratio" {
			last.ratio = c.count(o)
		} else {
			last.pattern = o.value
		}
	case "--ratio":
		sets, gets, _ := strings.Cut(o.value, ":")
		m.sets, m.gets = c.number(option{o.name, sets}, 0, maxOptionValue), c.number(option{o.name, gets}, 0, maxOptionValue)
	case "--multi-key-get":
		m.getKeys = c.number(o, 0, workloads.MaxBatchSize)
	case "--expiry-range":
		from, to, _ := strings.Cut(o.value, "-")
		m.expiry = fmt.Sprintf("{int:%d..%d}", c.count(option{o.name, from}), c.count(option{o.name, to}))
	case "-d", "--data-size":
		m.valueSize = c.size(o, o.value)
	case "--data-size-range":
		m.valueSize = c.size(o, "uniform("+strings.Replace(o.value, "-", "..", 1)+")")
	case "--data-size-list":
		m.valueSize = c.size(o, "histogram("+o.value+")")
	case "--data-size-pattern":
		if o.value != "R" {
			c.note(o.name, Approximated, "sizes are drawn at random, and do not depend on the key")
		}
	case "-R", "--random-data":
		m.randomData = true
	case "-s":
		c.noteIgnoredOption(option{"--server", o.value}, "")
	case "-a", "--authenticate":
		if user, password, ok := strings.Cut(o.value, ":"); ok {
			c.targetParts["user"], o.value = user, password
		}
		c.noteIgnoredOption(o, "")
	default:
		c.noteIgnoredOption(o, memtierIgnoredOptions)
	}
	return nil
}

// expiryMark stands for the TTL in the arguments of the built-in SETEX.
const expiryMark = "__expiry__"

// addSetAndGet adds the commands that memtier_benchmark sends without --command.
func (m *memtier) addSetAndGet() {
	setPattern, getPattern, _ := strings.Cut(m.keyPattern, ":")
	set := memtierCommand{[]string{"SET", "__key__", "__data__"}, m.sets, setPattern}
	if m.expiry != "" {
		set.args = []string{"SETEX", "__key__", expiryMark, "__data__"}
	}
	m.commands = append(m.commands, set)
	if m.getKeys == 0 {
		m.commands = append(m.commands, memtierCommand{[]string{"GET", "__key__"}, m.gets, getPattern})
		return
	}
	// The ratio counts keys, so the last MGET of a round may be shorter.
	for _, batch := range [][2]int64{{m.getKeys, m.gets / m.getKeys}, {m.gets % m.getKeys, min(1, m.gets%m.getKeys)}} {
		args := strings.Fields("MGET" + strings.Repeat(" __key__", int(batch[0])))
		m.commands = append(m.commands, memtierCommand{args, batch[1], getPattern})
	}
}

// addOperations makes an operation of each command, and one of each transaction.
func (m *memtier) addOperations() error {
	inTransaction, draws := false, 0
	for _, command := range m.commands {
		if command.ratio == 0 {
			continue
		}
		name, repeat := strings.ToUpper(command.args[0]), command.ratio
		if !inTransaction {
			inTransaction, draws = name == "WATCH" || name == "MULTI", 0
			m.operations = append(m.operations, operation{weight: 1})
		}
		op := &m.operations[len(m.operations)-1]
		if !inTransaction {
			op.weight, repeat = repeat, 1
		}
		for range min(repeat, template.MaxCommands+1) {
			text, err := m.translate(command, &draws)
			if err != nil {
				return err
			}
			op.commands = append(op.commands, text)
		}
		inTransaction = inTransaction && name != "EXEC"
	}
	if len(m.operations) == 0 {
		return errors.New("--ratio: no commands")
	}
	return nil
}

// translate returns a command as a template. draws counts the keys of the operation, each of which is drawn separately.
func (m *memtier) translate(command memtierCommand, draws *int) (string, error) {
	words := make([]string, len(command.args))
	for i, arg := range command.args {
		before, after, hasKey := strings.Cut(arg, "__key__") // memtier_benchmark replaces only the first
		switch {
		case hasKey:
			space, err := m.keySpace(command.pattern)
			if err != nil {
				return "", err
			}
			*draws++
			words[i] = quotePart(before+m.keyPrefix) + placeholder(m.c.keySpaceName(space), *draws) + quotePart(after)
		case arg == "__data__":
			words[i] = valueMark
		case arg == expiryMark && m.expiry != "":
			words[i] = m.expiry
		default:
			words[i] = template.Quote(arg)
		}
	}
	return strings.Join(words, " "), nil
}

func (m *memtier) keySpace(pattern string) (workloads.KeySpace, error) {
	k := workloads.NewKeySpace("", m.keyMax-m.keyMin+1)
	k.First = m.keyMin
	key := "key pattern " + pattern
	switch pattern {
	case "R":
	case "Z":
		k.Keys.Distribution, k.Keys.Exponent = keys.Zipfian, m.zipfExponent
	case "G":
		// The key range spans 6 standard deviations. The first three zones add up to the central 1, 2 and 4 of them.
		k.Keys.Distribution = keys.Zoned
		k.Keys.Zones = []keys.Zone{{Share: 38, Keys: 17}, {Share: 30, Keys: 16}, {Share: 27, Keys: 34}, {Share: 5, Keys: 33}}
		m.c.note(key, Approximated, "four zones approximate the default Gaussian distribution")
	case "P", "S":
		k.Keys.Distribution = keys.Sequential
		if m.clients > 1 && pattern == "S" {
			m.c.note(key, Approximated, "all clients share one sequence of keys, instead of each going through all keys")
		} else if m.clients > 1 && m.c.isLoading && m.requests > 0 && m.requests < k.Count-1 {
			m.c.note(key, Approximated, "the load writes the lowest keys, instead of the lowest of each client's range")
		}
	default:
		return k, fmt.Errorf("unknown key pattern %.20q: want R, Z, G, S or P", pattern)
	}
	return k, nil
}
