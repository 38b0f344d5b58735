package drift

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"headroom/node/status"
	"headroom/node/wire"
)

// maxMetricsBytes limits the metrics of one node, which grow with its namespaces and devices.
const maxMetricsBytes = 16 << 20

// metrics holds the metrics of one node by their names.
type metrics map[string]*dto.MetricFamily

func fetchMetrics(ctx context.Context, u *url.URL) (metrics, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %s", response.Status)
	}

	// Parsing waits for the whole response, so that it does not count against the timeout.
	text, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxMetricsBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, fmt.Errorf("the response is larger than %d MiB", maxMetricsBytes>>20)
	}
	if err != nil {
		return nil, err
	}
	return parseMetrics(bytes.NewReader(text))
}

func parseMetrics(text io.Reader) (metrics, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	m, err := parser.TextToMetricFamilies(text)
	if err != nil {
		return nil, fmt.Errorf("not in the Prometheus text format: %w", err)
	}
	if m["headroom_view_members"] == nil {
		return nil, errors.New("not the metrics of a Headroom node: no headroom_view_members")
	}

	// Metrics have no version. Every node that has this gauge also has all that metrics.status reads.
	if m["headroom_removed"] == nil {
		return nil, wire.ErrTooOld
	}
	return m, nil
}

// status returns the part of the node's status that sumRounds reads, which is too little for findings.
func (m metrics) status() *status.Status {
	s := &status.Status{
		Node:      labelOf(m.sample("headroom_node_info"), "node_id"),
		ClusterID: labelOf(m.sample("headroom_view_counter"), "cluster_id"),
		State:     "serving",
		Quiesced:  m.value("headroom_quiesced") == 1,
		Members:   make([]status.Member, min(max(m.value("headroom_view_members"), 0), maxURLs)),
	}
	if m["headroom_serving"] != nil && m.value("headroom_serving") == 0 {
		s.State = "waiting"
	}

	for _, used := range m["headroom_device_used_bytes"].GetMetric() {
		d := status.Device{Path: labelOf(used, "path"), Class: labelOf(used, "class"), UsedBytes: valueOf(used)}
		d.SizeBytes = m.value("headroom_device_size_bytes", "path", d.Path)
		s.Devices = append(s.Devices, d)
	}
	for _, mastered := range m["headroom_partitions_mastered"].GetMetric() {
		ns := m.namespace(labelOf(mastered, "namespace"))
		ns.Masters = map[string]int{s.Node: int(valueOf(mastered))}
		s.Namespaces = append(s.Namespaces, ns)
	}
	return s
}

func (m metrics) namespace(name string) status.Namespace {
	const writesStopped = 2 // the value of headroom_capacity while writes are rejected
	gauge := func(metric string) int64 { return m.value(metric, "namespace", name) }
	count := func(metric, kind string) uint64 { return uint64(m.value(metric, "namespace", name, "kind", kind)) }

	return status.Namespace{
		Name:        name,
		Records:     count("headroom_records", "live"),
		Tombstones:  count("headroom_records", "tombstone"),
		Reads:       count("headroom_operations_total", "read"),
		Writes:      count("headroom_operations_total", "write"),
		MemoryBytes: gauge("headroom_memory_used_bytes"),
		Limits:      status.Limits{MemoryLimitBytes: gauge("headroom_memory_limit_bytes")},
		Unavailable: int(gauge("headroom_partitions_unavailable")),
		Migrations:  status.Migrations{PartitionsLeft: int(gauge("headroom_migrate_partitions_left"))},
		StopWrites:  gauge("headroom_capacity") == writesStopped || gauge("headroom_strong_votes_spare") < 0,
	}
}

// sample returns the first sample of a metric with the given labels, or nil. Each label is given as its name and value.
func (m metrics) sample(metric string, labels ...string) *dto.Metric {
	for _, s := range m[metric].GetMetric() {
		matches := true
		for i := 0; i < len(labels); i += 2 {
			matches = matches && labelOf(s, labels[i]) == labels[i+1]
		}
		if matches {
			return s
		}
	}
	return nil
}

// value returns the value of a sample, or zero if there is none.
func (m metrics) value(metric string, labels ...string) int64 {
	return valueOf(m.sample(metric, labels...))
}

// valueOf returns the value of a sample of any type. The getters of the other types return zero.
func valueOf(s *dto.Metric) int64 {
	return int64(s.GetCounter().GetValue() + s.GetGauge().GetValue() + s.GetUntyped().GetValue())
}

func labelOf(s *dto.Metric, name string) string {
	for _, l := range s.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}
