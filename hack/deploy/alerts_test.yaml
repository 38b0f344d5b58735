# Each test lists all alerts that fire. Run: promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
tests:
  - name: healthy clusters have different views
    interval: 1m
    input_series:
      - {series: 'headroom_view_counter{job="a", instance="1"}', values: 7x40}
      - {series: 'headroom_view_counter{job="b", instance="2"}', values: 8x40}
      - {series: 'headroom_view_counter{job="a", cluster="west", instance="3"}', values: 9x40}
      - {series: 'headroom_view_counter{job="a", namespace="staging", instance="4"}', values: 10x40}
      - {series: 'headroom_view_counter{job="c", cluster_id="01", instance="5"}', values: 11x40}
      - {series: 'headroom_view_counter{job="c", cluster_id="02", instance="6"}', values: 12x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: the nodes of one cluster disagree
    interval: 1m
    input_series:
      - {series: 'headroom_view_counter{job="a", cluster_id="01", zone="x", instance="1"}', values: 7x40}
      - {series: 'headroom_view_counter{job="a", cluster_id="01", zone="y", instance="2"}', values: 8x40}
      - {series: 'headroom_view_counter{job="b", instance="3"}', values: 7x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomViewsDiffer", job="a"}', value: 1}
  - name: a node of a Helm release never started
    interval: 1m
    input_series:
      - {series: 'up{job="db-headroom", instance="1"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomNodeDown", job="db-headroom"}', value: 1}
  - name: a node of a job with any name is down
    interval: 1m
    input_series:
      - {series: 'up{job="kv", instance="1"}', values: 1x40}
      - {series: 'headroom_serving{job="kv", instance="1"}', values: 1x40}
      - {series: 'up{job="kv", instance="2"}', values: 1x5 0x35}
      - {series: 'headroom_serving{job="kv", instance="2"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomNodeDown", job="kv"}', value: 1}
          - {labels: '{alertname="HeadroomNodeMissing", job="kv"}', value: 1}
  - name: other targets are down
    interval: 1m
    input_series:
      - {series: 'up{job="postgres", instance="1"}', values: 0x40}
      - {series: 'up{job="headroom-loadgen", instance="2"}', values: 1x5 0x35}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: a pod vanishes
    interval: 1m
    input_series:
      - {series: 'headroom_serving{job="kv", instance="1"}', values: 1x40}
      - {series: 'headroom_serving{job="kv", instance="2"}', values: 1x5 stale}
      - {series: 'headroom_partitions_under_replicated{job="kv", instance="1", namespace="default"}', values: 0x5 4096x35}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomNodeMissing", job="kv"}', value: 1}
          - {labels: '{alertname="HeadroomUnderReplicated", job="kv"}', value: 1}
  - name: a pod is replaced at another address
    interval: 1m
    input_series:
      - {series: 'headroom_serving{job="kv", instance="1"}', values: 1x40}
      - {series: 'headroom_serving{job="kv", instance="2"}', values: 1x5 stale}
      - {series: 'headroom_serving{job="kv", instance="3"}', values: _x8 1x32}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: all pods of one cluster vanish
    interval: 1m
    input_series:
      - {series: 'headroom_serving{job="a", instance="1"}', values: 1x5 stale}
      - {series: 'headroom_serving{job="b", instance="2"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomClusterMissing", job="a"}', value: 1}
  - name: two clusters have links of the same name
    interval: 1m
    input_series:
      - {series: 'headroom_link_up{job="a", link="dr", instance="1"}', values: 0x40}
      - {series: 'headroom_link_up{job="b", link="dr", instance="2"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomLinkDown", job="a"}', value: 1}
  - name: eviction stalls on one node
    interval: 1m
    input_series:
      - {series: 'headroom_eviction{job="a", namespace="cache", instance="1"}', values: 2x9 3x30}
      - {series: 'headroom_eviction{job="b", namespace="cache", instance="2"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomEvictionStalled", job="a"}', value: 1}
  - name: eviction is normal only for an LRU cache
    interval: 1m
    input_series:
      - {series: 'headroom_eviction{job="lru", namespace="cache", instance="1"}', values: 2x40}
      - {series: 'headroom_eviction_lru{job="lru", namespace="cache", instance="1"}', values: 1x40}
      - {series: 'headroom_eviction{job="expiry", namespace="cache", instance="2"}', values: 2x40}
      - {series: 'headroom_eviction_lru{job="expiry", namespace="cache", instance="2"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomEvicting", job="expiry"}', value: 1}
  - name: two nodes report the same replicas as set aside
    interval: 1m
    input_series:
      - {series: 'headroom_replicas_set_aside{job="a", namespace="orders", instance="1"}', values: 0x9 12x30}
      - {series: 'headroom_replicas_set_aside{job="a", namespace="orders", instance="2"}', values: 0x9 12x30}
      - {series: 'headroom_replicas_set_aside{job="b", namespace="orders", instance="3"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomReplicasSetAside", job="a"}', value: 1}
  - name: clocks are wrong
    interval: 1m
    input_series:
      - {series: 'headroom_clock_wrong{job="a", instance="1"}', values: 1x40}
      - {series: 'headroom_clock_offset_seconds{job="b", instance="2"}', values: -5x40}
      - {series: 'headroom_clock_offset_seconds{job="c", instance="3"}', values: 0x40}
      - {series: 'headroom_clock_ignored_step_seconds{job="c", instance="3"}', values: 3600x40}
      - {series: 'headroom_clock_wrong{job="d", instance="4"}', values: 0x40}
      - {series: 'headroom_clock_offset_seconds{job="d", instance="4"}', values: 0.1x40}
      - {series: 'headroom_clock_ignored_step_seconds{job="d", instance="4"}', values: 0x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomWrongClock", job="a"}', value: 1}
          - {labels: '{alertname="HeadroomClockSkew", job="b"}', value: 1}
          - {labels: '{alertname="HeadroomClockSkew", job="c"}', value: 1}
  - name: a node fails requests
    interval: 1m
    input_series:
      - {series: 'headroom_client_errors_total{job="all-fail", instance="1", protocol="redis", kind="unavailable"}', values: 0+60x40}
      - {series: 'headroom_operations_total{job="all-fail", instance="1", namespace="n", kind="read"}', values: 5x40}
      - {series: 'headroom_client_errors_total{job="one-percent", instance="1", protocol="redis", kind="in_doubt"}', values: 0+600x40}
      - {series: 'headroom_operations_total{job="one-percent", instance="1", namespace="n", kind="read"}', values: 0+60000x40}
      - {series: 'headroom_client_errors_total{job="busy", instance="1", protocol="redis", kind="timeout"}', values: 0+60x40}
      - {series: 'headroom_operations_total{job="busy", instance="1", namespace="n", kind="read"}', values: 0+6000000x40}
      - {series: 'headroom_client_errors_total{job="failover", instance="1", protocol="redis", kind="unavailable"}', values: 0x25 90000x14}
      - {series: 'headroom_operations_total{job="failover", instance="1", namespace="n", kind="read"}', values: 0+60000x40}
      - {series: 'headroom_client_errors_total{job="normal", instance="1", protocol="redis", kind="redirected"}', values: 0+6000x40}
      - {series: 'headroom_client_errors_total{job="normal", instance="1", protocol="redis", kind="condition_failed"}', values: 0+6000x40}
      - {series: 'headroom_operations_total{job="normal", instance="1", namespace="n", kind="read"}', values: 0+6000x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomRequestsFailing", job="all-fail"}', value: 1}
          - {labels: '{alertname="HeadroomRequestsFailing", job="one-percent"}', value: 1}
  - name: clients make mistakes
    interval: 1m
    input_series:
      - {series: 'headroom_client_errors_total{job="commands", instance="1", protocol="redis", kind="bad_request"}', values: 0+300x40}
      - {series: 'headroom_client_errors_total{job="password", instance="1", protocol="redis", kind="wrong_login"}', values: 0+30x40}
      - {series: 'headroom_client_errors_total{job="exporter", instance="1", protocol="redis", kind="bad_request"}', values: 0+24x40}
      - {series: 'headroom_client_errors_total{job="typo", instance="1", protocol="redis", kind="wrong_login"}', values: 0x20 3x20}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomClientErrors", job="commands"}', value: 1}
          - {labels: '{alertname="HeadroomClientErrors", job="password"}', value: 1}
  - name: requests are slow
    interval: 1m
    input_series:
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="read", le="0.05"}', values: 0+980x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="read", le="0.1"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="read", le="+Inf"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_count{job="slow", kind="read"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="write", le="0.05"}', values: 0+900x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="write", le="0.1"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="slow", kind="write", le="+Inf"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_count{job="slow", kind="write"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="fast", kind="read", le="0.05"}', values: 0+995x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="fast", kind="read", le="0.1"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="fast", kind="read", le="+Inf"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_count{job="fast", kind="read"}', values: 0+1000x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="idle", kind="read", le="0.05"}', values: 0+1x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="idle", kind="read", le="0.1"}', values: 0+2x40}
      - {series: 'headroom_operation_duration_seconds_bucket{job="idle", kind="read", le="+Inf"}', values: 0+2x40}
      - {series: 'headroom_operation_duration_seconds_count{job="idle", kind="read"}', values: 0+2x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomSlowRequests", job="slow"}', value: 2}
  - name: a planned failure would not fit
    interval: 1m
    input_series:
      - {series: 'headroom_absorbs_failure{job="full", instance="1", namespace="n", failure="server"}', values: 1x40}
      - {series: 'headroom_absorbs_failure{job="full", instance="1", namespace="n", failure="zone"}', values: 1x40}
      - {series: 'headroom_absorbs_failure{job="full", instance="2", namespace="n", failure="zone"}', values: 0x40}
      - {series: 'headroom_absorbs_failure{job="roomy", instance="3", namespace="n", failure="zone"}', values: 1x40}
      - {series: 'headroom_absorbs_failure{job="restart", instance="4", namespace="n", failure="server"}', values: 1x20 0x5 1x14}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomCannotAbsorbFailure", job="full"}', value: 1}
  - name: one device hangs repeatedly, and another only once
    interval: 1m
    input_series:
      - {series: 'headroom_device_hangs_total{job="a", instance="1"}', values: 0+1x40}
      - {series: 'headroom_device_hangs_total{job="b", instance="2"}', values: 0x25 1x15}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomDeviceHangs", job="a"}', value: 1}
  - name: an overload alerts once for each cluster, and a burst does not
    interval: 1m
    input_series:
      - {series: 'headroom_overloaded{job="cpu", instance="1", resource="cpu"}', values: 1x40}
      - {series: 'headroom_overloaded{job="cpu", instance="2", resource="cpu"}', values: 1x40}
      - {series: 'headroom_overloaded{job="cpu", instance="3", resource="peer"}', values: 1x40}
      - {series: 'headroom_overloaded{job="link", instance="4", resource="peer"}', values: 1x40}
      - {series: 'headroom_overloaded{job="burst", instance="5", resource="cpu"}', values: _x30 1 stale}
    promql_expr_test:
      - expr: count by (alertname, job, resource) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HeadroomOverloaded", job="cpu", resource="cpu"}', value: 1}
          - {labels: '{alertname="HeadroomOverloaded", job="link", resource="peer"}', value: 1}
  - name: the verdict decides whether partitions are unavailable, unless the node reports none
    interval: 1m
    input_series:
      - {series: 'headroom_partitions_unavailable{job="old", instance="1"}', values: 7x40}
      - {series: 'headroom_partitions_unavailable{job="outdated view", instance="2"}', values: 7x40}
      - {series: 'headroom_health{job="outdated view", instance="2", verdict="out-of-service"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HeadroomUnavailable", job="old"}', value: 1}
  - name: a node cannot tell whether it is healthy
    interval: 1m
    input_series:
      - {series: 'headroom_health{job="a", instance="1", verdict="unknown"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, verdict) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="HeadroomUnhealthy", verdict="unknown"}', value: 1}
