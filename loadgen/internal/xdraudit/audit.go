package xdraudit

import (
	"context"
	"fmt"
	"sync"
	"time"

	"headroom/loadgen/result"
)

const (
	// readTries is the number of attempts to read a record before it counts as unread.
	readTries = 3
	// examplesMax limits the findings that are reported individually.
	examplesMax = 20
)

// Audit reads every record that Run wrote from both clusters and compares the values. The clusters must be
// quiescent. examples describes the first findings.
func (l *Load) Audit(ctx context.Context) (sum result.LinkedRecords, examples []string) {
	var mu sync.Mutex // guards sum and examples
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for key := w; key < Keys && ctx.Err() == nil; key += writers {
				a, b := &l.written[0][key], &l.written[1][key]
				if a.acked+b.acked+a.inDoubt+b.inDoubt == 0 {
					continue
				}
				answers, err := l.read(ctx, key)
				mu.Lock()
				sum.Keys++
				sum.AcknowledgedWrites += a.acked + b.acked
				sum.InDoubtWrites += a.inDoubt + b.inDoubt
				if err != nil {
					sum.Unread++
				} else if text := count(&sum, judge(a, b, answers)); text != "" && len(examples) < examplesMax {
					examples = append(examples, fmt.Sprintf("%s: record %d is %s and %s; last acknowledged were %s and %s", text, key,
						name(answers[0]), name(answers[1]), a.last, b.last))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return sum, examples
}

// count adds f to sum and returns its description, or "" if f is fine.
func count(sum *result.LinkedRecords, f finding) string {
	switch f {
	case differs:
		sum.Differ++
		return "clusters differ"
	case lost:
		sum.Lost++
		return "lost write"
	case resurrected:
		sum.Resurrected++
		return "deleted record came back"
	}
	return ""
}

// read returns the value of a record at each cluster.
func (l *Load) read(ctx context.Context, key int) (answers [2]string, err error) {
	for c, s := range l.stores {
		for range readTries {
			get, cancel := context.WithTimeout(ctx, opTimeout)
			answers[c], err = s.Get(get, setWritten, key)
			cancel()
			if err == nil {
				break
			}
		}
		if err != nil {
			return answers, err
		}
	}
	return answers, nil
}

func name(value string) string {
	if value == "" {
		return "nothing"
	}
	return value
}

// String returns the written value and the time at which the write ended.
func (w write) String() string {
	if w.began.IsZero() {
		return "none"
	}
	what := w.value
	if what == "" {
		what = "a delete"
	}
	return what + " at " + w.ended.Format("15:04:05.000")
}

// Markers returns the markers that cluster 0 or 1 acknowledged at or after from.
func (l *Load) Markers(cluster int, from time.Time) (list []Marker) {
	m := &l.lags[cluster]
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.list {
		if !x.At.Before(from) {
			list = append(list, x)
		}
	}
	return list
}
