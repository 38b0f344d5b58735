package result

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"headroom/workloads/numeric"
)

// stagesFile holds one line for each sampled operation.
const stagesFile = "stages.csv"

// StageNames lists the stages of an operation in order, as stages.csv and run.json name them. The generator measures
// the scheduling lag; the client measures wait, send and receive; network is the time between the processes; the node
// measures the others. Stages do not overlap. The rest of the response time is the generator's bookkeeping, and the
// gap between the two requests of a read-modify-write.
var StageNames = [...]string{"lateness", "wait", "send", "queue", "admission", "storage", "replication", "durable",
	"forward", "reply", "network", "receive"}

// StageSample is a line of stages.csv: the latency breakdown of one operation that got a response,
// in microseconds with three decimals.
type StageSample struct {
	TSec       float64 // intended start
	Op         string
	Node       string // the node that responded
	ResponseUS float64
	StagesUS   [len(StageNames)]float64
}

// Stages is the latency breakdown of the sampled operations.
type Stages struct {
	Operations map[string]StageSummary `json:"operations"` // by kind of operation
}

// StageSummary summarizes the samples of one kind of operation.
type StageSummary struct {
	SamplingInterval int   `json:"every"`    // one in SamplingInterval operations was sampled
	SampledOps       int64 `json:"asked"`    // sampled operations that ended
	OpsWithStages    int64 `json:"answered"` // sampled operations with reported stages; the others failed
	Samples          int64 `json:"samples"`  // the lines of stages.csv: all operations with a response, or a uniform subset
	// Rows holds the mean stages of the operations near a percentile of the response time. The
	// stages of a row therefore add up to the response time of those operations.
	Rows []StageRow `json:"rows"`
	// StagesUS holds the percentiles of each stage separately. The percentiles of different stages come from
	// different operations, so they must not be added.
	StagesUS map[string]StagePercentiles `json:"stages_us"`
}

// StageRow is the mean of the sampled operations around a percentile of the
// response time: ResponseUS is the sum of StagesUS and UnaccountedUS.
type StageRow struct {
	Percentile string  `json:"at"`      // p50 or p99
	Samples    int     `json:"samples"` // the number of operations in the mean
	FromUS     float64 `json:"from_us"` // the lowest response time among those operations
	ToUS       float64 `json:"to_us"`   // the highest response time among those operations
	ResponseUS float64 `json:"response_us"`
	// StagesUS holds the mean time of each stage: lateness, wait, send, queue, admission, storage, replication,
	// durable, forward, reply, network and receive.
	StagesUS      map[string]float64 `json:"stages_us"`
	UnaccountedUS float64            `json:"rest_us"` // the time that no stage accounts for
}

// StagePercentiles are percentiles of one stage, in microseconds; nil without enough samples.
type StagePercentiles struct {
	P50 *float64 `json:"p50"`
	P99 *float64 `json:"p99"`
}

// stageBands defines StageSummary.Rows. Each row covers the samples between the quantiles lo and hi of the
// response time.
var stageBands = [...]struct {
	at     string
	lo, hi float64
}{{"p50", 0.45, 0.55}, {"p99", 0.985, 0.995}}

// minBandSamples is the minimum number of operations in a row. The p99 row reaches it at 500 samples.
const minBandSamples = 5

// SummarizeStages summarizes the samples of one kind of operation. The caller sets SamplingInterval, SampledOps
// and OpsWithStages.
func SummarizeStages(list []StageSample) StageSummary {
	s := StageSummary{Samples: int64(len(list)), Rows: []StageRow{}, StagesUS: map[string]StagePercentiles{}}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b StageSample) int { return cmp.Compare(a.ResponseUS, b.ResponseUS) })
	n := float64(len(list))
	for _, b := range stageBands {
		band := list[int(math.Floor(b.lo*n)):int(math.Ceil(b.hi*n))]
		if len(band) >= minBandSamples {
			s.Rows = append(s.Rows, meanStageRow(b.at, band))
		}
	}
	values := make([]float64, len(list))
	for i, name := range StageNames {
		for k := range list {
			values[k] = list[k].StagesUS[i]
		}
		slices.Sort(values)
		s.StagesUS[name] = StagePercentiles{P50: quantileOf(values, 0.5), P99: quantileOf(values, 0.99)}
	}
	return s
}

// meanStageRow returns the mean of band, which is sorted by response time.
func meanStageRow(at string, band []StageSample) StageRow {
	row := StageRow{
		Percentile: at,
		Samples:    len(band),
		FromUS:     band[0].ResponseUS,
		ToUS:       band[len(band)-1].ResponseUS,
		StagesUS:   map[string]float64{},
	}
	var sum [len(StageNames)]float64
	for i := range band {
		row.ResponseUS += band[i].ResponseUS / float64(len(band))
		for k, us := range band[i].StagesUS {
			sum[k] += us / float64(len(band))
		}
	}
	row.UnaccountedUS = row.ResponseUS
	for k, name := range StageNames {
		row.StagesUS[name] = sum[k]
		row.UnaccountedUS -= sum[k]
	}
	return row
}

// quantileOf returns quantile p of sorted values, or nil if there are too few of them.
func quantileOf(values []float64, p float64) *float64 {
	if len(values) == 0 || !CanBoundPercentile(p, int64(len(values))) {
		return nil
	}
	return new(numeric.Quantile(values, p))
}

func stagesHeader() []string {
	h := []string{"t_s", "op", "node", "response_us"}
	for _, name := range StageNames {
		h = append(h, name+"_us")
	}
	return h
}

// WriteStages writes stages.csv.
func (w *Writer) WriteStages(list []StageSample) {
	f, err := createCSV(filepath.Join(w.dir, stagesFile), stagesHeader())
	if err != nil {
		w.recordError(err)
		return
	}
	formatUS := func(us float64) string { return strconv.FormatFloat(us, 'f', 3, 64) }
	for i := range list {
		s := &list[i]
		line := []string{formatSeconds(s.TSec), s.Op, s.Node, formatUS(s.ResponseUS)}
		for _, us := range s.StagesUS {
			line = append(line, formatUS(us))
		}
		w.recordError(f.writeRow(line...))
	}
	w.recordError(f.flush())
	w.recordError(f.f.Close())
}

// Stages reads stages.csv, and returns each operation's samples in file order. It returns os.ErrNotExist if the
// run folder lacks the file.
func (r *Run) Stages() (map[string][]StageSample, error) {
	out := map[string][]StageSample{}
	path := filepath.Join(r.Dir, stagesFile)
	bad := 0
	err := readCSV(path, stagesHeader(), func(c *cellReader) {
		s := StageSample{TSec: c.readFloat(0), Op: c.readText(), Node: c.readText(), ResponseUS: c.readFloat(math.NaN())}
		ok := s.ResponseUS >= 0 && !math.IsInf(s.ResponseUS, 0)
		for i := range s.StagesUS {
			s.StagesUS[i] = c.readFloat(math.NaN())
			ok = ok && s.StagesUS[i] >= 0 && !math.IsInf(s.StagesUS[i], 0)
		}
		if !ok {
			bad++
			return
		}
		out[s.Op] = append(out[s.Op], s)
	})
	if err == nil && bad > 0 {
		err = fmt.Errorf("%s: %d lines without a time in each column", path, bad)
	}
	return out, err
}
