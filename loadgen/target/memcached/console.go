package memcached

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
)

// Console reads the statistics of one server. It is not safe for concurrent use.
type Console struct{ *stream.Conn }

// NewConsole returns a console that uses c.
func NewConsole(c *stream.Conn) *Console { return &Console{c} }

// OpenConsoles connects to each server that s names. The caller must close them all. The context
// applies only to connecting.
func OpenConsoles(ctx context.Context, s *target.Spec) ([]*Console, error) {
	return stream.ConnectAll(ctx, s, Driver(), NewConsole)
}

// Stats returns a statistics table, such as "items" or "" for the general one.
func (c *Console) Stats(table string) (serverinfo.Table, error) {
	if err := c.StartQuery(); err != nil {
		return nil, err
	}
	_, isBinary := c.Codec.(*binaryCodec)
	return readStats(c.RW, isBinary, table)
}

func readStats(rw *bufio.ReadWriter, isBinary bool, table string) (serverinfo.Table, error) {
	read := readTextStats
	if isBinary {
		read = readBinaryStats
	}
	all := serverinfo.Table{}
	return all, read(rw, table, func(key, value string) { all[key] = value })
}

// Dump lists at most n items of a slab class in the form "ITEM key [300 b; 1790000000 s]", with the
// size of the value and the expiry time. It returns nothing in the binary protocol.
func (c *Console) Dump(class string, n int) (items []string, err error) {
	if _, ok := c.Codec.(*binaryCodec); ok {
		return nil, nil
	}
	if err := c.StartQuery(); err != nil {
		return nil, err
	}
	err = readTextLines(c.RW, fmt.Sprintf("stats cachedump %s %d", class, n), func(line string) { items = append(items, line) })
	return items, err
}

// ListKeys calls each for every key of the server, and fails after limit keys. It needs a text protocol and a server that
// can walk its hash table, because a walk of the LRU lists misses the items that move meanwhile.
func (c *Console) ListKeys(limit int64, each func(key string)) error {
	if _, ok := c.Codec.(*binaryCodec); ok {
		return errors.ErrUnsupported
	}
	c.RW.WriteString("lru_crawler metadump hash\r\n")
	if err := errors.Join(c.StartQuery(), c.RW.Flush()); err != nil {
		return err
	}

	for range limit + 1 { // one more line for END
		line, err := c.RW.ReadSlice('\n')
		if err = errors.Join(err, c.StartQuery()); err != nil || string(line) == "END\r\n" {
			return err
		}

		field, _, _ := strings.Cut(string(line), " ")
		escaped, isItem := strings.CutPrefix(field, "key=")
		key, err := url.PathUnescape(escaped)
		if !isItem || err != nil {
			return fmt.Errorf("memcached responds with %.60q to metadump", line)
		}
		each(key)
	}
	return fmt.Errorf("memcached has more than %d keys", limit)
}

// maxStatsLines bounds the lines of stats: a server has about a hundred.
const maxStatsLines = 10_000

var errStatsTooLong = errors.New("memcached: the response to stats is too long")

// readTextStats calls each for every entry of a statistics table.
func readTextStats(rw *bufio.ReadWriter, table string, each func(key, value string)) error {
	return readTextLines(rw, strings.TrimSpace("stats "+table), func(line string) {
		if key, value, ok := strings.Cut(strings.TrimPrefix(line, "STAT "), " "); ok {
			each(key, value)
		}
	})
}

// readTextLines sends a command and calls each for every line of the reply before END.
func readTextLines(rw *bufio.ReadWriter, command string, each func(string)) error {
	line, err := query(rw, command+"\r\n")
	for range maxStatsLines {
		switch {
		case err != nil:
			return err
		case line == "END":
			return nil
		case !strings.HasPrefix(line, "STAT ") && !strings.HasPrefix(line, "ITEM "):
			return fmt.Errorf("memcached responds with %.60q to %s", line, command)
		}
		each(line)
		var b []byte
		b, err = stream.ReadLine(rw.Reader)
		line = string(b)
	}
	return errStatsTooLong
}

func (p *protocol) EvictionCount(rw *bufio.ReadWriter) (int64, error) {
	stats, err := readStats(rw, p.isBinary, "")
	if n, ok := stats.Int("evictions"); ok && err == nil {
		return n, nil
	}
	return 0, errors.Join(errors.New("memcached: stats does not report evictions"), err)
}

const (
	// itemOverheadBytes is the header of an item, its CAS value and the terminators.
	itemOverheadBytes = 48 + 8 + 3
	// pageSize is the unit in which memory is assigned to slab classes.
	pageSize = 1 << 20
	// maxSlabClasses is the server's own limit.
	maxSlabClasses = 63
)

func (*protocol) Inspect(conn *stream.Conn, keyLen int, share float64) (in target.Inspection, err error) {
	server, err := probe.ReadMemcached(NewConsole(conn))
	if err != nil {
		return in, err
	}
	settings, slabs := server.Settings, server.Slabs
	if server.MaxBytes.Value == 0 || len(slabs) == 0 {
		return in, errors.New("stats does not report limit_maxbytes and the slabs")
	}

	l := target.Limit{Server: conn.Addr, Name: "memory limit (-m)", Effect: target.Evicts, Max: server.MaxBytes.Value,
		Used: slabs.IntOrZero("total_malloced") - pageSize*server.Stats.IntOrZero("slab_global_page_pool")}
	if settings["evictions"] == "off" {
		l.Effect = target.StopsWrites
	}

	chunks := slabChunkSizes(settings)
	l.BytesNeeded = func(d target.DataToAdd) (need int64) {
		// A slab class evicts when it has no free chunk and no page is left.
		counts := make([]float64, len(chunks))
		add := func(value int, items float64) {
			size := itemOverheadBytes + keyLen + value
			class := 0
			for class < len(chunks)-1 && chunks[class] < size {
				class++
			}
			counts[class] += share * items * math.Ceil(float64(size)/float64(chunks[class]))
		}

		add(len(target.CounterSuffix)+4, d.Counters) // a longer key, and a value of about 4 digits
		for _, value := range d.Sizes {
			add(value, d.Records/float64(len(d.Sizes)))
		}

		// Items use the free chunks first, and then whole new pages. The server numbers its classes from
		// 1.
		for class, n := range counts {
			n = max(0, n-float64(slabs.IntOrZero(fmt.Sprintf("%d:free_chunks", class+1))))
			need += pageSize * int64(math.Ceil(n/float64(max(1, pageSize/chunks[class]))))
		}
		return need
	}
	return target.Inspection{Records: server.Items.Value, Limits: []target.Limit{l}}, nil
}

// slabChunkSizes returns the chunk sizes of a memcached server's slab classes in ascending order.
func slabChunkSizes(settings serverinfo.Table) (chunks []int) {
	factor, err := strconv.ParseFloat(settings["growth_factor"], 64)
	if err != nil || !(factor > 1) {
		factor = 1.25 // the server's default
	}

	largest := int(max(1024, settings.IntOrZero("slab_chunk_max", "item_size_max")))
	size := 48 + int(max(1, settings.IntOrZero("chunk_size"))) // the header of an item, and its smallest contents
	for len(chunks) < maxSlabClasses-1 && float64(size) < float64(largest)/factor {
		size = (size + 7) &^ 7 // chunks are aligned to 8 bytes
		chunks = append(chunks, size)
		size = int(float64(size) * factor)
	}
	return append(chunks, largest)
}
