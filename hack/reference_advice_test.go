package hack

import (
	"regexp"
	"testing"
)

// nodeMetricAdvice says when an operator should investigate a metric. It is a column of node/docs/reference/metrics.md.
var nodeMetricAdvice = map[string]string{
	"headroom_absorbs_failure":             "0",
	"headroom_capacity":                    "above 0",
	"headroom_certificate_ends_seconds":    "less than 30 days away",
	"headroom_client_errors_total":         "increasing, except for `redirected` and `condition_failed`",
	"headroom_clock_ignored_step_seconds":  "not 0",
	"headroom_clock_offset_seconds":        "more than 2 s either way",
	"headroom_clock_wrong":                 "1",
	"headroom_compression_ratio":           "below the ratio that the plan assumed",
	"headroom_conflicts_discarded_total":   "the sum over all nodes increases",
	"headroom_damaged_records":             "above 0 for a minute",
	"headroom_data_dir_hung":               "1",
	"headroom_device_damaged_total":        "increasing",
	"headroom_device_failed":               "1",
	"headroom_device_hangs_total":          "increasing",
	"headroom_device_overloads_total":      "increasing",
	"headroom_overloaded":                  "present for minutes",
	"headroom_overload_rejections_total":   "increasing",
	"headroom_device_used_bytes":           "on course to reach `stop-writes-used` within a week",
	"headroom_dropped_total":               "increasing quickly",
	"headroom_eviction":                    "3; also 2, unless the namespace is a cache",
	"headroom_eviction_lru":                "0 for a namespace with evict-policy lru, because some member lacks that setting",
	"headroom_health":                      "`verdict` is not `healthy` for minutes",
	"headroom_link_clock_seconds":          "more than 0.5 s either way",
	"headroom_link_faults":                 "above 0",
	"headroom_link_lag_seconds":            "above a minute, or increasing",
	"headroom_link_partitions_behind":      "increasing",
	"headroom_link_refused_total":          "increasing while the link lags",
	"headroom_link_up":                     "0",
	"headroom_logins_info":                 "`logins_id` differs between nodes",
	"headroom_link_waiting":                "increasing",
	"headroom_member_slow":                 "present for minutes",
	"headroom_members":                     "`absent` is above 0",
	"headroom_migrate_bytes_left":          "above 0 and not decreasing",
	"headroom_migrate_bytes_total":         "constant while partitions are left to migrate",
	"headroom_migrate_partitions_left":     "above 0 and not decreasing",
	"headroom_migrate_partitions_waiting":  "`no_room` is above 0",
	"headroom_operation_duration_seconds":  "the p99 is above your target",
	"headroom_partitions_unavailable":      "above 0",
	"headroom_partitions_under_replicated": "above 0 for longer than `migrate-fill-delay`",
	"headroom_quiesced":                    "1 after the maintenance has ended",
	"headroom_removed":                     "1 on a server that should be a member",
	"headroom_replicas_set_aside":          "above 0",
	"headroom_restart_pending":             "1 for an hour",
	"headroom_serving":                     "0 for a minute",
	"headroom_strong_open":                 "0",
	"headroom_strong_partitions":           "`without_copy` is above 0",
	"headroom_strong_votes_spare":          "0 or less",
	"headroom_throttled_total":             "increasing",
	"headroom_usage_ratio":                 "on course to reach 1 within a week",
	"headroom_view_counter":                "the nodes differ for a minute",
	"headroom_view_members":                "below your number of nodes",
}

func TestAdviceNamesExistingMetrics(t *testing.T) {
	metrics := nodeMetrics(t)
	for name := range nodeMetricAdvice {
		if _, ok := metrics[name]; !ok {
			t.Errorf("nodeMetricAdvice names %s, which the node does not export", name)
		}
	}
}

func TestEveryMetricOfAnAlertHasAdvice(t *testing.T) {
	const scaleOnly = "headroom_operations_total" // the traffic, with which an alert compares the errors
	for _, name := range regexp.MustCompile(`headroom_\w+`).FindAllString(readPage(t, "hack/deploy/alerts.yaml"), -1) {
		name = histogramSuffix.ReplaceAllString(name, "")
		if name != scaleOnly && nodeMetricAdvice[name] == "" {
			t.Errorf("an alert uses %s, but nodeMetricAdvice does not say when to investigate it", name)
		}
	}
}
