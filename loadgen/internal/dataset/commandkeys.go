package dataset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/internal/render"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/workloads"
)

const (
	// scanPageKeys is the number of keys that one SCAN examines. That blocks a server for about a millisecond.
	scanPageKeys = 1000
	// scanBatchKeys is the number of matching keys that a scan collects before it sends their commands.
	scanBatchKeys = 20_000
)

// errCannotScan means that the keys must be enumerated instead.
var errCannotScan = errors.New("the target cannot be scanned")

// keyPass sends one command, such as EXISTS or DEL, for each key that the workload's command templates can use.
type keyPass struct {
	set      *Set
	command  string
	prefix   string
	patterns []workloads.KeyPattern
	progress func(drive.BulkProgress)
	began    time.Time
	sum      int64  // the sum of the integer replies
	example  string // a key whose reply was positive
}

// eachCommandKey sends EXISTS or DEL for every existing key that matches one of the patterns. It returns the sum of the
// replies, and one key whose reply was positive. It finds the keys with SCAN if the target holds fewer keys than the
// patterns can generate. Otherwise, or if the target does not allow SCAN, it sends the command for every possible key.
func (s *Set) eachCommandKey(
	ctx context.Context, command string, patterns []workloads.KeyPattern, step string,
) (sum int64, example string, err error) {
	c, ok := s.cfg.Target.(target.CommandTarget)
	if !ok || !c.CommandSupport().Supported {
		return 0, "", fmt.Errorf("the target does not execute %s", command)
	}
	starts := []int64{0} // the position of each pattern's first name, and the total
	for i, p := range patterns {
		if p.Count() > workloads.MaxRecords {
			return 0, "", errors.New("the manifest has an invalid key pattern")
		}
		starts = append(starts, starts[i]+p.Count())
	}
	p := keyPass{
		set: s, command: command, prefix: c.CommandSupport().KeyPrefix, patterns: patterns,
		progress: s.cfg.Progress(step), began: time.Now(),
	}
	numNames := starts[len(patterns)]
	if err = p.scan(ctx, numNames); err != errCannotScan {
		return p.sum, p.example, err
	}
	if command != "DEL" {
		p.sum = 0 // the keys of an incomplete scan are counted again
	}
	err = p.send(ctx, drive.Pass{Count: uint64(numNames), Progress: p.progress}, func(i uint64) []byte {
		after, _ := slices.BinarySearch(starts, int64(i)+1)
		return patterns[after-1].AppendName([]byte(p.prefix), int64(i)-starts[after-1])
	})
	return p.sum, p.example, err
}

// send sends the command for pass.Count keys.
func (p *keyPass) send(ctx context.Context, pass drive.Pass, name func(i uint64) []byte) error {
	pass.PipelineDepth = p.set.pipelineDepth
	pass.Visit = func(i uint64, r *target.Result) {
		if p.sum += r.Count; r.Count > 0 && p.example == "" {
			p.example = string(name(i))
		}
	}
	return p.set.driver.RunCommandPass(ctx, pass, func(op *target.Op, i uint64) { render.SetKeyCommand(op, p.command, name(i)) })
}

// scan sends the command for the matching keys of every primary. It returns errCannotScan if they hold more than maxKeys
// keys in all, or if one does not respond to DBSIZE and SCAN.
func (p *keyPass) scan(ctx context.Context, maxKeys int64) error {
	dial, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	consoles, err := redis.OpenConsoles(dial, p.set.cfg.Spec)
	if err != nil {
		return errCannotScan
	}
	for _, c := range consoles {
		defer c.Close()
	}
	var progress drive.BulkProgress
	for _, c := range consoles {
		replies, err := c.Do([]string{"DBSIZE"})
		if err != nil {
			return errCannotScan
		}
		n, err := strconv.ParseInt(replies[0].Text, 10, 64)
		if progress.Total += n; err != nil || progress.Total > maxKeys {
			return errCannotScan
		}
	}
	for _, c := range consoles {
		if err := p.scanServer(ctx, c, &progress); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

func (p *keyPass) scanServer(ctx context.Context, c *redis.Console, progress *drive.BulkProgress) error {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	var batch []string
	for cursor, more := "0", true; more; {
		// A key prefix has no glob characters; see target.Spec.SetKeySpace.
		replies, err := c.Do([]string{"SCAN", cursor, "MATCH", p.prefix + "*", "COUNT", strconv.Itoa(scanPageKeys)})
		if err != nil {
			return errCannotScan
		}
		words := replies[0].Words() // the cursor, an empty word for the array, and the keys
		if len(words) < 2 {
			return errCannotScan
		}
		cursor, more = words[0], words[0] != "0"
		batch = append(batch, slices.DeleteFunc(words[2:], func(key string) bool { return !p.matches(key) })...)
		if len(batch) >= scanBatchKeys || !more && len(batch) > 0 {
			slices.Sort(batch)
			batch = slices.Compact(batch) // SCAN may return a key twice
			if err := p.send(ctx, drive.Pass{Count: uint64(len(batch))}, func(i uint64) []byte { return []byte(batch[i]) }); err != nil {
				return err
			}
			batch = batch[:0]
		}
		if progress.Done += scanPageKeys; progress.Done < progress.Total {
			progress.Left = time.Since(p.began) / time.Duration(progress.Done) * time.Duration(progress.Total-progress.Done)
			p.progress(*progress)
		}
	}
	return nil
}

// matches reports whether key is the prefix followed by a name of one of the patterns.
func (p *keyPass) matches(key string) bool {
	name, ok := strings.CutPrefix(key, p.prefix)
	return ok && slices.ContainsFunc(p.patterns, func(k workloads.KeyPattern) bool { return k.Matches(name) })
}
