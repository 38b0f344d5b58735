# Written by: go test ./node/internal/daemon -run RecordAlerts -record-alerts
# Nodes were scraped twice. Gauges keep their second value, and counters continue at the measured rate.
rule_files: [../alerts.yaml]
evaluation_interval: 2h
tests:
- name: three healthy days
  interval: 1m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 4320m
    exp_samples:
  input_series:
  - {series: 'headroom_absorbs_failure{instance="1",failure="server",namespace="default"}', values: 1x4320}
  - {series: 'headroom_absorbs_failure{instance="2",failure="server",namespace="default"}', values: 1x4320}
  - {series: 'headroom_absorbs_failure{instance="3",failure="server",namespace="default"}', values: 1x4320}
  - {series: 'headroom_capacity{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_capacity{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_capacity{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_clock_ignored_step_seconds{instance="1",}', values: 0x4320}
  - {series: 'headroom_clock_ignored_step_seconds{instance="2",}', values: 0x4320}
  - {series: 'headroom_clock_ignored_step_seconds{instance="3",}', values: 0x4320}
  - {series: 'headroom_clock_offset_seconds{instance="1",}', values: 0.001x4320}
  - {series: 'headroom_clock_offset_seconds{instance="2",}', values: 0.001x4320}
  - {series: 'headroom_clock_offset_seconds{instance="3",}', values: 0.001x4320}
  - {series: 'headroom_clock_wrong{instance="1",}', values: 0x4320}
  - {series: 'headroom_clock_wrong{instance="2",}', values: 0x4320}
  - {series: 'headroom_clock_wrong{instance="3",}', values: 0x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="1",cause="access",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="1",cause="merge",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="2",cause="access",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="2",cause="merge",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="3",cause="access",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_conflicts_discarded_total{instance="3",cause="merge",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_data_dir_hung{instance="1",}', values: 0x4320}
  - {series: 'headroom_data_dir_hung{instance="2",}', values: 0x4320}
  - {series: 'headroom_data_dir_hung{instance="3",}', values: 0x4320}
  - {series: 'headroom_device_damaged_total{instance="1",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_device_damaged_total{instance="2",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_device_damaged_total{instance="3",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_device_failed{instance="1",class="unknown",path="dev"}', values: 0x4320}
  - {series: 'headroom_device_failed{instance="2",class="unknown",path="dev"}', values: 0x4320}
  - {series: 'headroom_device_failed{instance="3",class="unknown",path="dev"}', values: 0x4320}
  - {series: 'headroom_device_hangs_total{instance="1",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_device_hangs_total{instance="2",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_device_hangs_total{instance="3",class="unknown",path="dev"}', values: 0+0.00x4320}
  - {series: 'headroom_eviction_lru{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_eviction_lru{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_eviction_lru{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_eviction{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_eviction{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_eviction{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_health{instance="1",verdict="healthy"}', values: 1x4320}
  - {series: 'headroom_health{instance="2",verdict="healthy"}', values: 1x4320}
  - {series: 'headroom_health{instance="3",verdict="healthy"}', values: 1x4320}
  - {series: 'headroom_link_faults{instance="1",}', values: 0x4320}
  - {series: 'headroom_link_faults{instance="2",}', values: 0x4320}
  - {series: 'headroom_link_faults{instance="3",}', values: 0x4320}
  - {series: 'headroom_members{instance="1",state="absent"}', values: 0x4320}
  - {series: 'headroom_members{instance="1",state="draining"}', values: 0x4320}
  - {series: 'headroom_members{instance="1",state="present"}', values: 3x4320}
  - {series: 'headroom_members{instance="1",state="removed"}', values: 0x4320}
  - {series: 'headroom_members{instance="1",state="slow"}', values: 0x4320}
  - {series: 'headroom_members{instance="2",state="absent"}', values: 0x4320}
  - {series: 'headroom_members{instance="2",state="draining"}', values: 0x4320}
  - {series: 'headroom_members{instance="2",state="present"}', values: 3x4320}
  - {series: 'headroom_members{instance="2",state="removed"}', values: 0x4320}
  - {series: 'headroom_members{instance="2",state="slow"}', values: 0x4320}
  - {series: 'headroom_members{instance="3",state="absent"}', values: 0x4320}
  - {series: 'headroom_members{instance="3",state="draining"}', values: 0x4320}
  - {series: 'headroom_members{instance="3",state="present"}', values: 3x4320}
  - {series: 'headroom_members{instance="3",state="removed"}', values: 0x4320}
  - {series: 'headroom_members{instance="3",state="slow"}', values: 0x4320}
  - {series: 'headroom_migrate_bytes_total{instance="1",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_migrate_bytes_total{instance="2",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_migrate_bytes_total{instance="3",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_migrate_partitions_left{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_left{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_left{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="1",namespace="default",reason="fill_delay"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="1",namespace="default",reason="no_room"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="2",namespace="default",reason="fill_delay"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="2",namespace="default",reason="no_room"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="3",namespace="default",reason="fill_delay"}', values: 0x4320}
  - {series: 'headroom_migrate_partitions_waiting{instance="3",namespace="default",reason="no_room"}', values: 0x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="+Inf"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.0001"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.00025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.0005"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.001"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.0025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.005"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.01"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.1"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.25"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="0.5"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="1"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="1e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="2.5"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="2.5e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="5e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="read",namespace="default",le="5e-06"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="+Inf"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.0001"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.00025"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.0005"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.001"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.0025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.005"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.01"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.25"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="0.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="1e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="2.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="2.5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="1",kind="write",namespace="default",le="5e-06"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="+Inf"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.0001"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.00025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.0005"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.001"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.0025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.005"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.01"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.025"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.1"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.25"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="0.5"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="1"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="1e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="2.5"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="2.5e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="5e-05"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="read",namespace="default",le="5e-06"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="+Inf"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.0001"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.00025"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.0005"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.001"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.0025"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.005"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.01"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.025"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.05"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.1"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.25"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="0.5"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="1"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="1e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="2.5"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="2.5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="2",kind="write",namespace="default",le="5e-06"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="+Inf"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.0001"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.00025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.0005"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.001"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.0025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.005"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.01"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.25"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="0.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="1e-05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="2.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="2.5e-05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="5e-05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="read",namespace="default",le="5e-06"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="+Inf"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.0001"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.00025"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.0005"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.001"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.0025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.005"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.01"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.025"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.05"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.25"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="0.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="1"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="1e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="2.5"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="2.5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="5e-05"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_bucket{instance="3",kind="write",namespace="default",le="5e-06"}', values: 0+0.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="1",kind="read",namespace="default"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="1",kind="write",namespace="default"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="2",kind="read",namespace="default"}', values: 6+240.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="2",kind="write",namespace="default"}', values: 4+160.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="3",kind="read",namespace="default"}', values: 5+200.00x4320}
  - {series: 'headroom_operation_duration_seconds_count{instance="3",kind="write",namespace="default"}', values: 5+200.00x4320}
  - {series: 'headroom_operations_total{instance="1",kind="forwarded",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="1",kind="in_doubt",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="1",kind="read",namespace="default"}', values: 176+7040.00x4320}
  - {series: 'headroom_operations_total{instance="1",kind="replica_write",namespace="default"}', values: 185+6680.00x4320}
  - {series: 'headroom_operations_total{instance="1",kind="write",namespace="default"}', values: 191+7040.00x4320}
  - {series: 'headroom_operations_total{instance="2",kind="forwarded",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="2",kind="in_doubt",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="2",kind="read",namespace="default"}', values: 160+6400.00x4320}
  - {series: 'headroom_operations_total{instance="2",kind="replica_write",namespace="default"}', values: 184+6600.00x4320}
  - {series: 'headroom_operations_total{instance="2",kind="write",namespace="default"}', values: 173+6400.00x4320}
  - {series: 'headroom_operations_total{instance="3",kind="forwarded",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="3",kind="in_doubt",namespace="default"}', values: 0+0.00x4320}
  - {series: 'headroom_operations_total{instance="3",kind="read",namespace="default"}', values: 164+6560.00x4320}
  - {series: 'headroom_operations_total{instance="3",kind="replica_write",namespace="default"}', values: 181+6720.00x4320}
  - {series: 'headroom_operations_total{instance="3",kind="write",namespace="default"}', values: 186+6560.00x4320}
  - {series: 'headroom_partitions_unavailable{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_partitions_unavailable{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_partitions_unavailable{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_partitions_under_replicated{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_partitions_under_replicated{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_partitions_under_replicated{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_quiesced{instance="1",}', values: 0x4320}
  - {series: 'headroom_quiesced{instance="2",}', values: 0x4320}
  - {series: 'headroom_quiesced{instance="3",}', values: 0x4320}
  - {series: 'headroom_removed{instance="1",}', values: 0x4320}
  - {series: 'headroom_removed{instance="2",}', values: 0x4320}
  - {series: 'headroom_removed{instance="3",}', values: 0x4320}
  - {series: 'headroom_replicas_set_aside{instance="1",namespace="default"}', values: 0x4320}
  - {series: 'headroom_replicas_set_aside{instance="2",namespace="default"}', values: 0x4320}
  - {series: 'headroom_replicas_set_aside{instance="3",namespace="default"}', values: 0x4320}
  - {series: 'headroom_restart_pending{instance="1",}', values: 0x4320}
  - {series: 'headroom_restart_pending{instance="2",}', values: 0x4320}
  - {series: 'headroom_restart_pending{instance="3",}', values: 0x4320}
  - {series: 'headroom_serving{instance="1",}', values: 1x4320}
  - {series: 'headroom_serving{instance="2",}', values: 1x4320}
  - {series: 'headroom_serving{instance="3",}', values: 1x4320}
  - {series: 'headroom_usage_ratio{instance="1",namespace="default",resource="device"}', values: 0.004751819597099727x4320}
  - {series: 'headroom_usage_ratio{instance="1",namespace="default",resource="memory"}', values: 0.000010022723599556255x4320}
  - {series: 'headroom_usage_ratio{instance="2",namespace="default",resource="device"}', values: 0.004502452971012862x4320}
  - {series: 'headroom_usage_ratio{instance="2",namespace="default",resource="memory"}', values: 0.000009677112440950867x4320}
  - {series: 'headroom_usage_ratio{instance="3",namespace="default",resource="device"}', values: 0.0045994288811577536x4320}
  - {series: 'headroom_usage_ratio{instance="3",namespace="default",resource="memory"}', values: 0.000009645693244714013x4320}
  - {series: 'headroom_view_counter{instance="1",cluster_id="0cdf5456"}', values: 1x4320}
  - {series: 'headroom_view_counter{instance="2",cluster_id="0cdf5456"}', values: 1x4320}
  - {series: 'headroom_view_counter{instance="3",cluster_id="0cdf5456"}', values: 1x4320}
  - {series: 'headroom_view_members{instance="1",}', values: 3x4320}
  - {series: 'headroom_view_members{instance="2",}', values: 3x4320}
  - {series: 'headroom_view_members{instance="3",}', values: 3x4320}
  - {series: 'up{instance="1",}', values: 1x4320}
  - {series: 'up{instance="2",}', values: 1x4320}
  - {series: 'up{instance="3",}', values: 1x4320}
- name: computed usage of first load
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.000 0.035 0.070 0.105 0.140 0.175 0.210 0.245 0.280 0.315 0.350 0.385 0.420 0.455 0.490 0.525 0.560 0.595 0.630 0.665 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700 0.700}
- name: computed usage of later load
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.300 0.350 0.400 0.450 0.500 0.550 0.600 0.650 0.700 0.750 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800}
- name: computed usage of daily cycle
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.700 0.726 0.750 0.771 0.787 0.797 0.800 0.797 0.787 0.771 0.750 0.726 0.700 0.674 0.650 0.629 0.613 0.603 0.600 0.603 0.613 0.629 0.650 0.674 0.700 0.726 0.750 0.771 0.787 0.797 0.800 0.797 0.787 0.771 0.750 0.726 0.700 0.674 0.650 0.629 0.613 0.603 0.600 0.603 0.613 0.629 0.650 0.674 0.700 0.726 0.750 0.771 0.787 0.797 0.800 0.797 0.787 0.771 0.750 0.726 0.700 0.674 0.650 0.629 0.613 0.603 0.600 0.603 0.613 0.629 0.650 0.674 0.700 0.726 0.750 0.771 0.787 0.797 0.800 0.797 0.787 0.771 0.750 0.726 0.700 0.674 0.650 0.629 0.613 0.603 0.600 0.603 0.613 0.629 0.650 0.674 0.700}
- name: computed usage of cache with TTLs
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.000 0.094 0.177 0.250 0.315 0.372 0.422 0.467 0.506 0.540 0.571 0.598 0.621 0.642 0.661 0.677 0.692 0.704 0.716 0.726 0.734 0.742 0.749 0.755 0.760 0.765 0.769 0.773 0.776 0.779 0.781 0.783 0.785 0.787 0.789 0.790 0.791 0.792 0.793 0.794 0.795 0.795 0.796 0.796 0.797 0.797 0.797 0.798 0.798 0.798 0.798 0.799 0.799 0.799 0.799 0.799 0.799 0.799 0.799 0.799 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800 0.800}
- name: computed usage of LRU cache
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 1x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.000 0.009 0.018 0.027 0.035 0.044 0.053 0.062 0.071 0.080 0.089 0.097 0.106 0.115 0.124 0.133 0.142 0.151 0.159 0.168 0.177 0.186 0.195 0.204 0.212 0.221 0.230 0.239 0.248 0.257 0.266 0.274 0.283 0.292 0.301 0.310 0.319 0.328 0.336 0.345 0.354 0.363 0.372 0.381 0.390 0.398 0.407 0.416 0.425 0.434 0.443 0.452 0.460 0.469 0.478 0.487 0.496 0.505 0.514 0.522 0.531 0.540 0.549 0.558 0.567 0.576 0.584 0.593 0.602 0.611 0.620 0.629 0.637 0.646 0.655 0.664 0.673 0.682 0.691 0.699 0.708 0.717 0.726 0.735 0.744 0.753 0.761 0.770 0.779 0.788 0.797 0.806 0.815 0.823 0.832 0.841 0.850}
- name: computed usage of slow growth
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.800 0.800 0.801 0.801 0.802 0.802 0.802 0.803 0.803 0.804 0.804 0.805 0.805 0.805 0.806 0.806 0.807 0.807 0.807 0.808 0.808 0.809 0.809 0.810 0.810 0.810 0.811 0.811 0.812 0.812 0.812 0.813 0.813 0.814 0.814 0.815 0.815 0.815 0.816 0.816 0.817 0.817 0.818 0.818 0.818 0.819 0.819 0.820 0.820 0.820 0.821 0.821 0.822 0.822 0.823 0.823 0.823 0.824 0.824 0.825 0.825 0.825 0.826 0.826 0.827 0.827 0.828 0.828 0.828 0.829 0.829 0.830 0.830 0.830 0.831 0.831 0.832 0.832 0.833 0.833 0.833 0.834 0.834 0.835 0.835 0.835 0.836 0.836 0.837 0.837 0.838 0.838 0.838 0.839 0.839 0.840 0.840}
- name: computed usage of growth
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
    - {labels: '{alertname="HeadroomFullInAWeek"}', value: 1}
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.700 0.702 0.703 0.705 0.707 0.708 0.710 0.712 0.713 0.715 0.717 0.718 0.720 0.722 0.723 0.725 0.727 0.728 0.730 0.732 0.733 0.735 0.737 0.738 0.740 0.742 0.743 0.745 0.747 0.748 0.750 0.752 0.753 0.755 0.757 0.758 0.760 0.762 0.763 0.765 0.767 0.768 0.770 0.772 0.773 0.775 0.777 0.778 0.780 0.782 0.783 0.785 0.787 0.788 0.790 0.792 0.793 0.795 0.797 0.798 0.800 0.802 0.803 0.805 0.807 0.808 0.810 0.812 0.813 0.815 0.817 0.818 0.820 0.822 0.823 0.825 0.827 0.828 0.830 0.832 0.833 0.835 0.837 0.838 0.840 0.842 0.843 0.845 0.847 0.848 0.850 0.852 0.853 0.855 0.857 0.858 0.860}
- name: computed usage of growth with a daily cycle
  interval: 60m
  promql_expr_test:
  - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1w]))
    eval_time: 5760m
    exp_samples:
    - {labels: '{alertname="HeadroomFullInAWeek"}', value: 1}
  input_series:
  - {series: 'headroom_eviction_lru{namespace="n"}', values: 0x96}
  - {series: 'headroom_usage_ratio{namespace="n",resource="memory"}', values: 0.600 0.628 0.653 0.676 0.693 0.705 0.710 0.708 0.700 0.686 0.667 0.644 0.620 0.596 0.573 0.554 0.540 0.532 0.530 0.535 0.547 0.564 0.587 0.612 0.640 0.668 0.693 0.716 0.733 0.745 0.750 0.748 0.740 0.726 0.707 0.684 0.660 0.636 0.613 0.594 0.580 0.572 0.570 0.575 0.587 0.604 0.627 0.652 0.680 0.708 0.733 0.756 0.773 0.785 0.790 0.788 0.780 0.766 0.747 0.724 0.700 0.676 0.653 0.634 0.620 0.612 0.610 0.615 0.627 0.644 0.667 0.692 0.720 0.748 0.773 0.796 0.813 0.825 0.830 0.828 0.820 0.806 0.787 0.764 0.740 0.716 0.693 0.674 0.660 0.652 0.650 0.655 0.667 0.684 0.707 0.732 0.760}
