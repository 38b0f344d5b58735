package convert

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/workloads"
	"headroom/workloads/template"
)

// memtierOptions lists the options of memtier_benchmark at its commit 2f74d61.
var memtierOptions = optionTable{
	abbreviates: true,
	applied: `-h,-s,--host,--server= -p,--port= -S,--unix-socket= -u,--uri= -a,--authenticate= --select-db= -P,--protocol=
		--tls --cert= --key= --cacert= --tls-skip-verify --sni= --tls-protocols= --cluster-mode --reconnect-interval=
		-t,--threads= -c,--clients= --pipeline= -n,--requests= --test-time= -x,--run-count= --rate-limiting=
		--ratio= --multi-key-get= --command= --command-ratio= --command-key-pattern= --wait-ratio= --num-slaves= --wait-timeout=
		-d,--data-size= --data-size-range= --data-size-list= --data-size-pattern= --data-offset= -R,--random-data --expiry-range=
		--key-prefix= --key-minimum= --key-maximum= --key-pattern= --key-stddev= --key-median= --key-zipf-exp=
		--distinct-client-seed --randomize --data-import= --generate-keys`,
	harmless: `--hide-histogram --print-all-runs --show-config --command-stats-breakdown= -D,--debug
		-4,--ipv4 -6,--ipv6 --reconnect-on-error --no-expiry --statsd-port= --statsd-prefix= --statsd-run-label= --graphite-port=`,
	outputs: `--out-file,-o= --json-out-file= --client-stats= --hdr-file-prefix= --statsd-host= --print-percentiles=`,
	rejected: map[string]string{
		"'run --replay' replays the output of MONITOR":                 `--monitor-input= --monitor-pattern=`,
		"the generator does not compare the server's data with a file": `--data-verify --verify-only`,
		"all clients connect before the run; 'knee' raises the load in steps": `--clients-start= --clients-step= --step-duration=
			--thread-conn-start-min-jitter-micros= --thread-conn-start-max-jitter-micros=`,
		"the generator reconnects by its own rules": `--max-reconnect-attempts= --reconnect-backoff-factor= --connection-timeout=`,
		"a command cannot use an earlier reply":     `--scan-incremental-iteration --scan-incremental-max-iterations=`,
		"it describes no load":                      `--help --version,-v`,
	},
}

// protocolPattern matches the supported values of --protocol, and captures Conversion.Dialect.
var protocolPattern = regexp.MustCompile(`^(?:redis|resp2|(resp3)|memcache_(text|binary))$`)

// memtierConflicts lists the groups of options that exclude each other.
var memtierConflicts = []string{
	"-n --test-time", "-d --data-size-range --data-size-list --data-import", "-R --data-import",
	"--command --ratio", "--command --key-pattern",
	"--data-offset --expiry-range", "--cluster-mode --wait-ratio",
}

// memtier holds the options of memtier_benchmark.
type memtier struct {
	benchmark
	c                         *scriptConverter
	commands                  []memtierCommand
	threads, clientsPerThread int64
	requestsPerClient         int64 // a count, or allKeys
	ratePerClient             int64
	runs                      int64
	isCluster                 bool
	sets, gets, getKeys       int64 // the two sides of --ratio, and --multi-key-get or zero
	dataOffset                int64
	setsPerWait               int64 // zero if there is no WAIT
	// numbers maps expiryMark, replicasMark and timeoutMark to their text in a template.
	numbers map[string]string
	memtierKeys
	memtierImport
}

// allKeys stands for "-n allkeys", with which the key range determines the number of requests.
const allKeys = 0

// memtierCommand is a --command with its ratio and key pattern.
type memtierCommand struct {
	args    []string
	ratio   int64
	pattern string
}

func (c *scriptConverter) parseMemtier(args []string) (*benchmark, error) {
	// These are the tool's defaults.
	m := &memtier{
		benchmark:         benchmark{valueSize: workloads.FixedSize(32), pipeline: 1},
		c:                 c,
		threads:           4,
		clientsPerThread:  50,
		requestsPerClient: 10_000,
		runs:              1,
		sets:              1,
		gets:              10,
		numbers:           map[string]string{replicasMark: "0", timeoutMark: "0"},
		memtierKeys:       memtierKeys{keyMax: 10_000_000, keyPrefix: "memtier-", keyPattern: "R:R", zipfExponent: 1},
	}

	options, rest, err := c.readOptions(&memtierOptions, args)
	if err = cmp.Or(err, rejectConflicts(options, memtierConflicts...)); err != nil {
		return nil, err
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("memtier_benchmark takes only options, but %d words follow them", len(rest))
	}
	for _, o := range options {
		if err := m.setOption(o); err != nil {
			return nil, fmt.Errorf("%s: %w", o.name, err)
		}
	}
	if err := cmp.Or(c.err, m.applyImport(options), m.checkCombinations()); err != nil {
		return nil, err
	}

	m.clients = m.threads * m.clientsPerThread
	m.rate = m.ratePerClient * m.clients
	m.duration *= time.Duration(m.runs)
	if m.duration == 0 {
		m.requests = m.totalRequests()
	}
	if m.runs > 1 {
		c.note("--run-count", Approximated, "the %d runs are measured as one, whose keys do not start over", m.runs)
	}

	if len(m.commands) == 0 {
		m.addSetAndGet()
	}
	return &m.benchmark, m.addOperations()
}

// checkCombinations rejects options that the generator can apply only without each other.
func (m *memtier) checkCombinations() error {
	readsInOrder := strings.HasSuffix(m.keyPattern, "S") || strings.HasSuffix(m.keyPattern, "P")
	hasTwoBatchSizes := m.getKeys > 0 && m.gets > m.getKeys && m.gets%m.getKeys > 0
	switch {
	case m.keyMin > m.keyMax:
		return errors.New("--key-minimum exceeds --key-maximum")
	case m.isCluster && m.ratePerClient > 0:
		return errors.New("--rate-limiting depends on the size of the cluster; remove it, and give the total --rate before the command line")
	case m.setsPerWait > 0 && (m.sets == 0 || m.setsPerWait*m.gets%m.sets > 0):
		return errors.New("--wait-ratio needs a --ratio such as 1:N")
	case readsInOrder && hasTwoBatchSizes:
		return errors.New("with sequential keys, --multi-key-get must divide the reads of --ratio")
	case m.sizeByKey && len(m.commands) > 0:
		return errors.New("--data-size-pattern S does not apply to a --command")
	}
	return nil
}

func (m *memtier) totalRequests() int64 {
	perClient := m.requestsPerClient
	if perClient == allKeys {
		perClient = max(1, m.keyMax-m.keyMin)
		if m.importPath != "" && !m.generatesKeys {
			perClient = m.keyMax // each record of the file
		}
		if m.keyPattern == "P:P" {
			perClient = perClient/m.clients + 1
		}
	}

	// Each factor is capped, so that the products cannot overflow.
	overAllRuns := min(perClient, workloads.MaxRecords) * m.runs
	return min(overAllRuns, workloads.MaxRecords+1) * m.clients
}

// These limits keep the products of options from overflowing.
const (
	maxThreadsOrClients = 1 << 15
	maxRuns             = 1000
	maxTestSeconds      = 100 * 24 * 3600
)

func (m *memtier) setOption(o option) error {
	switch c := m.c; o.name {
	case "-t":
		m.threads = c.number(o, 1, maxThreadsOrClients)
	case "-c":
		m.clientsPerThread = c.number(o, 1, maxThreadsOrClients)
	case "--pipeline":
		m.pipeline = c.count(o)
	case "--test-time":
		m.duration = time.Duration(c.number(o, 1, maxTestSeconds)) * time.Second
	case "-n":
		m.requestsPerClient = allKeys
		if o.value != "allkeys" {
			m.requestsPerClient = c.count(o)
		}
	case "--rate-limiting":
		m.ratePerClient = c.count(o)
	case "--reconnect-interval":
		c.useFlag(o, "reconnect-interval", fmt.Sprint(c.count(o)))
	case "-x":
		m.runs = c.number(o, 1, maxRuns)
	case "--cluster-mode":
		m.isCluster = true
	case "-P":
		match := protocolPattern.FindStringSubmatch(o.value)
		if match == nil {
			return errors.New("the generator speaks redis, resp2, resp3, memcache_text and memcache_binary")
		}
		c.useDialect(o, match[1]+match[2])
	case "--tls-protocols":
		if !strings.Contains(strings.ToLower(o.value), "tlsv1.3") {
			return errors.New("the generator always offers TLS 1.3; restrict the versions on the server")
		}
	case "-a":
		if user, password, ok := strings.Cut(o.value, ":"); ok {
			c.targetParts["user"] = user
			o.value = password
		}
		return c.setConnectionOption(o)
	default:
		return m.setRequestOption(o)
	}
	return nil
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
		m.sets, m.gets = c.pair(o, ":")
	case "--wait-ratio":
		// The tool waits once the whole number of SETs per WAIT exceeds the ratio, so 1:1 waits after every second SET.
		if sets, waits := c.pair(o, ":"); waits > 0 {
			m.setsPerWait = sets/waits + 1
		}
	case "--num-slaves":
		m.numbers[replicasMark] = c.intPlaceholder(o, 0)
	case "--wait-timeout":
		m.numbers[timeoutMark] = c.intPlaceholder(o, 0)
	case "--data-offset":
		m.dataOffset = c.number(o, 0, workloads.MaxValueSize)
	case "--multi-key-get":
		m.getKeys = c.number(o, 0, workloads.MaxBatchSize)
	case "--expiry-range":
		m.numbers[expiryMark] = c.intPlaceholder(o, 1)
	case "-d":
		m.valueSize = c.size(o, o.value)
	case "--data-size-range":
		m.valueSize = c.size(o, "uniform("+strings.Replace(o.value, "-", "..", 1)+")")
	case "--data-size-list":
		m.valueSize = c.size(o, "histogram("+o.value+")")
	case "--data-import":
		m.importPath = o.value
	case "--generate-keys":
		m.generatesKeys = true
	case "-R":
		m.randomData = true
	default:
		return m.setKeyOption(o)
	}
	return nil
}

// pair parses a value of two numbers, such as 1:10.
func (c *scriptConverter) pair(o option, separator string) (first, second int64) {
	a, b, _ := strings.Cut(o.value, separator)
	return c.number(option{o.name, a}, 0, maxOptionValue), c.number(option{o.name, b}, 0, maxOptionValue)
}

// intPlaceholder converts a range such as 5-9, without its numbers below least.
func (c *scriptConverter) intPlaceholder(o option, least int64) string {
	from, to := c.pair(o, "-")
	return fmt.Sprintf("{int:%d..%d}", max(from, least), to)
}

// These marks stand for numbers in the arguments of the built-in commands.
const expiryMark, replicasMark, timeoutMark = "__expiry__", "__replicas__", "__timeout__"

// addSetAndGet adds the commands that memtier_benchmark sends without --command.
func (m *memtier) addSetAndGet() {
	setPattern, getPattern, _ := strings.Cut(m.keyPattern, ":")
	set := []string{"SET", "__key__", "__data__"}
	get := []string{"GET", "__key__"}
	if m.dataOffset > 0 {
		offset := strconv.FormatInt(m.dataOffset, 10)
		set = []string{"SETRANGE", "__key__", offset, "__data__"}
		get = []string{"GETRANGE", "__key__", offset, "-1"}
	} else if m.numbers[expiryMark] != "" {
		set = []string{"SETEX", "__key__", expiryMark, "__data__"}
	}

	m.commands = []memtierCommand{{set, cmp.Or(m.setsPerWait, m.sets), setPattern}}
	if m.setsPerWait > 0 {
		m.commands = append(m.commands, memtierCommand{args: []string{"WAIT", replicasMark, timeoutMark}, ratio: 1})
		m.gets = m.gets * m.setsPerWait / m.sets
	}

	if m.getKeys == 0 {
		m.commands = append(m.commands, memtierCommand{get, m.gets, getPattern})
		return
	}

	// The ratio counts keys, so the last MGET of a round may be shorter.
	mget := func(keys int64) []string { return strings.Fields("MGET" + strings.Repeat(" __key__", int(keys))) }
	m.commands = append(m.commands, memtierCommand{mget(m.getKeys), m.gets / m.getKeys, getPattern})
	if remainingKeys := m.gets % m.getKeys; remainingKeys > 0 {
		m.commands = append(m.commands, memtierCommand{mget(remainingKeys), 1, getPattern})
	}
}

// addOperations makes an operation of each command, and one of each transaction.
func (m *memtier) addOperations() error {
	inTransaction := false
	draws := 0
	for _, command := range m.commands {
		if command.ratio == 0 {
			continue
		}

		name := strings.ToUpper(command.args[0])
		repeat := command.ratio
		if !inTransaction {
			inTransaction = name == "WATCH" || name == "MULTI"
			draws = 0
			m.operations = append(m.operations, operation{weight: 1})
		}

		// Inside a transaction, the ratio repeats a command. Outside, it is the weight of the operation.
		op := &m.operations[len(m.operations)-1]
		if !inTransaction {
			op.weight = repeat
			repeat = 1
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
			keySpace, err := m.keySpace(command.pattern)
			if err != nil {
				return "", err
			}
			*draws++
			words[i] = quotePart(before+m.keyPrefix) + placeholder(m.c.keySpaceName(keySpace, ""), *draws) + quotePart(after)
		case arg == "__data__":
			words[i] = valueMark
		case m.numbers[arg] != "":
			words[i] = m.numbers[arg]
		default:
			words[i] = template.Quote(arg)
		}
	}
	return strings.Join(words, " "), nil
}

// noteMissingPercentiles warns if the option lists a percentile that the summary of a run does not have.
func (c *scriptConverter) noteMissingPercentiles(o option) {
	for text := range strings.SplitSeq(o.value, ",") {
		p, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		if err != nil || !slices.Contains([]float64{50, 90, 99, 99.9, 100}, p) {
			c.note(o.name, Warning, "the results have only p50, p90, p99, p99.9 and the maximum; the run folder has the full histograms")
			return
		}
	}
}
