# Prometheus alert rules for Headroom clusters. Scrape /metrics of every node's http address,
# under any job name. node/docs/monitoring.md describes the metrics and how the rules tell
# clusters apart. After a change, run: go test ./hack -run Alert
groups:
  - name: headroom
    rules:
      # This rule shows the nodes' verdict, so that no lasting one is without an alert. The other rules name causes, and fire sooner.
      - alert: HeadroomUnhealthy
        expr: >-
          group by (job, cluster, namespace, verdict)
          (last_over_time(headroom_health{verdict!~"healthy|rebalancing|recovering"}[1m]) unless on (job, instance) headroom_removed == 1)
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "the health of {{ $labels.job }} is {{ $labels.verdict }}"
          do: "The console and `headroom-node diagnose` give the reason and the remedy."
      - alert: HeadroomNodeDown
        expr: >-
          up{job=~".*headroom.*", job!~".*loadgen.*"} == 0
          or (up == 0 and on (job, instance) last_over_time(headroom_serving[1d]))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          do: "Check the machine and the node's log. The other nodes re-replicate its data automatically."
      - alert: HeadroomNodeMissing
        expr: >-
          max_over_time((count by (job, cluster, namespace) (headroom_serving))[1h:1m])
          - count by (job, cluster, namespace) (headroom_serving) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} fewer nodes than within the last hour"
          do: "Look for a pod that is Pending or a target that left service discovery. After a planned removal, the alert ends within an hour."
      - alert: HeadroomMemberAbsent
        expr: max by (job, cluster, namespace) (headroom_members{state="absent"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} lacks {{ $value }} of its members"
          do: "`headroom-node status` names them. Start or reconnect them. Replace those that are gone for good, and run `headroom-node remove` for them."
      # A member that relapses is excluded and readmitted in turn, so the rule bridges gaps, and ignores the state.
      - alert: HeadroomMemberSlow
        expr: group by (job, cluster, namespace, member, cause) (last_over_time(headroom_member_slow{state!="all"}[1m]))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "the {{ $labels.cause }} of {{ $labels.member }} in {{ $labels.job }} is too slow"
          do: "`headroom-node diagnose` gives the delay and the remedy. Leave the node running: if it is excluded, it rejoins by itself."
      - alert: HeadroomClusterSlow
        expr: group by (job, cluster, namespace, cause) (last_over_time(headroom_member_slow{state="all"}[1m]))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "the {{ $labels.cause }} of every node of {{ $labels.job }} is too slow"
          do: "`headroom-node diagnose` gives the delay. Check the network, storage or hosts that the nodes share."
      # A node that waits for another one reports the resource "peer", which alerts only if no node names a resource.
      - alert: HeadroomOverloaded
        expr: >-
          group by (job, cluster, namespace, resource) (last_over_time(headroom_overloaded{resource!="peer"}[1m]))
          or on (job, cluster, namespace) group by (job, cluster, namespace, resource) (last_over_time(headroom_overloaded[1m]))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} is overloaded, so some calls fail; the bottleneck is {{ $labels.resource }}"
          do: "Lower the load, or add nodes unless the cause is a hot key. `headroom-node diagnose` names the node and the remedy."
      - alert: HeadroomRestartPending
        expr: headroom_restart_pending == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not run its installed program or configuration"
          do: "Restart one node at a time, once `headroom-node check` and `safe-to-stop` succeed on it."
      - alert: HeadroomLoginsDiffer
        expr: >-
          count by (job, cluster, namespace, cluster_id)
          (group by (job, cluster, namespace, cluster_id, logins_id) (headroom_logins_info)) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the nodes of {{ $labels.job }} accept different logins"
          do: "`headroom-node diagnose` names them. Give all nodes the same file, and run `headroom-node reload --all`."
      - alert: HeadroomClusterMissing
        expr: >-
          group by (job, cluster, namespace) (last_over_time(headroom_serving[1h]))
          unless group by (job, cluster, namespace) (headroom_serving)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "no node of {{ $labels.job }} reports metrics"
          do: "Check the pods or machines, and the scrape configuration. After a planned removal, the alert ends within an hour."
      - alert: HeadroomUnderReplicated
        expr: sum by (job, cluster, namespace) (headroom_partitions_under_replicated) > 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.namespace }} have too few replicas and are not being copied"
          do: "Start the missing node or add one; `headroom-node diagnose` gives the cause. If migrate-fill-delay is longer than 15 minutes, lengthen this rule's wait to match."
      - alert: HeadroomNotServing
        expr: headroom_serving == 0 unless headroom_quiesced == 1 unless headroom_removed == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is running but not serving requests"
          do: "Run `headroom-node status` on that node, or open its /readyz, to see the reason."
      - alert: HeadroomDataDirHung
        expr: headroom_data_dir_hung == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the data-dir of {{ $labels.instance }} does not respond"
          do: "Check its file system. The node stops serving when it has to write there, and rejoins by itself."
      # A node's count applies only if its verdict agrees. Nodes of release 0.10 report no verdict.
      - alert: HeadroomUnavailable
        expr: >-
          max by (job, cluster, namespace) (headroom_partitions_unavailable
          unless on (job, instance) headroom_health{verdict!~"unavailable|no-majority"}) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.namespace }} cannot be read or written"
          do: "Run `headroom-node diagnose`, which names the cause. The partitions return with the nodes that hold their replicas."
      - alert: HeadroomWritesRefused
        expr: headroom_capacity == 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is full: writes to {{ $labels.namespace }} are rejected"
          do: "Add a node, or raise memory-limit or device-size. Deleting records helps unless `headroom-node diagnose` names tombstones."
      - alert: HeadroomNoRoomForReplicas
        expr: sum by (job, cluster, namespace) (headroom_migrate_partitions_waiting{reason="no_room"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.namespace }} cannot be re-replicated: the nodes have no space"
          do: "Start the missing node, add one, or raise memory-limit or device-size. Writes continue with fewer replicas."
      - alert: HeadroomDeviceFailed
        expr: headroom_device_failed == 1
        labels: {severity: page}
        annotations:
          summary: "device {{ $labels.path }} of {{ $labels.instance }} has failed"
          do: "Replace the device and restart the node. Its records are re-replicated automatically."
      # The sides of a split often have equal counters. The second condition finds a view with fewer members than there are nodes.
      - alert: HeadroomViewsDiffer
        expr: >-
          max by (job, cluster, namespace, cluster_id) (headroom_view_counter)
          != min by (job, cluster, namespace, cluster_id) (headroom_view_counter)
          or count by (job, cluster, namespace, cluster_id) (headroom_view_counter)
          > min by (job, cluster, namespace, cluster_id) (0 * headroom_view_counter + ignoring (cluster_id) group_left headroom_view_members)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the nodes of {{ $labels.job }} disagree about the cluster's membership"
          do: "This may be a network partition. Compare `headroom-node status` on all nodes, and check the network between them."
      - alert: HeadroomLinkFault
        expr: max by (job, cluster, namespace) (headroom_link_faults) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "heartbeats between two live nodes are not arriving"
          do: "`headroom-node status` shows which nodes. Check the firewalls, routes and network cards."
      - alert: HeadroomLinkDown
        expr: min by (job, cluster, link) (headroom_link_up) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "XDR link {{ $labels.link }} is not shipping"
          do: "`headroom-node links` shows the reason. The link catches up automatically, but deleted records can reappear if it is down for longer than keep-deletes."
      - alert: HeadroomLinkBehind
        expr: max by (job, cluster, link, namespace) (headroom_link_lag_seconds) > 60
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "XDR link {{ $labels.link }} lags by {{ $value }} s in {{ $labels.namespace }}"
          do: "Check headroom_link_refused_total, the link's rate limit, and the load on the remote cluster."
      - alert: HeadroomWrongClock
        expr: headroom_clock_wrong == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is out of service because its clock is wrong"
          do: "Correct the machine's clock and check its NTP client. The node then rejoins by itself. `headroom-node status` shows the difference."
      - alert: HeadroomClockSkew
        expr: abs(headroom_clock_offset_seconds) > 2 or abs(headroom_clock_ignored_step_seconds) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value }} s"
          do: "Check the machine's NTP client. A node whose clock is more than 10 s off does not serve after its next restart."
      - alert: HeadroomLinkClocks
        expr: max by (job, cluster, link) (abs(headroom_link_clock_seconds)) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the clock skew across XDR link {{ $labels.link }} is {{ $value }} s"
          do: "Check time synchronization in both clusters. If two writes to a record are closer together than the skew, the earlier one may win."
      - alert: HeadroomNearlyFull
        expr: headroom_capacity == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.namespace }} is nearly full on {{ $labels.instance }}: writes will stop soon"
          do: "Add a node, or raise memory-limit or device-size."
      # Growth is measured against the same hour of the day before, which cancels a daily cycle. The last two days must
      # both have grown enough to take the daily peak to the limit, which a single load does not. An LRU cache evicts instead.
      - alert: HeadroomFullInAWeek
        expr: >-
          max by (job, cluster, namespace, resource) (max_over_time(headroom_usage_ratio[1d]))
          + 7 * (max by (job, cluster, namespace, resource) (avg_over_time(headroom_usage_ratio[1h]))
          - max by (job, cluster, namespace, resource) (avg_over_time(headroom_usage_ratio[1h] offset 1d))) > 1
          and max by (job, cluster, namespace, resource) (max_over_time(headroom_usage_ratio[1d]))
          + 7 * (max by (job, cluster, namespace, resource) (avg_over_time(headroom_usage_ratio[1h] offset 1d))
          - max by (job, cluster, namespace, resource) (avg_over_time(headroom_usage_ratio[1h] offset 2d))) > 1
          unless on (job, cluster, namespace) headroom_eviction_lru == 1
        for: 12h
        labels: {severity: ticket}
        annotations:
          summary: "the {{ $labels.resource }} of {{ $labels.namespace }} in {{ $labels.job }} will stop writes within a week"
          do: "Add a node, or raise memory-limit or device-size."
      - alert: HeadroomCannotAbsorbFailure
        expr: min by (job, cluster, namespace, failure) (headroom_absorbs_failure) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.namespace }} could not restore its replicas after the {{ $labels.failure }} failure that it was planned for"
          do: "Add or unquiesce a node, or raise memory-limit or device-size. `headroom-node diagnose` shows what is missing."
      # The second condition ignores the errors that any busy node has, which clients mostly retry.
      - alert: HeadroomRequestsFailing
        expr: >-
          sum by (job, cluster, instance) (rate(headroom_client_errors_total{kind=~"unavailable|overloaded|timeout|in_doubt|out_of_space|other"}[2m])) > 0.1
          > 0.001 * sum by (job, cluster, instance) (rate(headroom_operations_total{kind=~"read|write|forwarded"}[2m]))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanize }} requests a second"
          do: "Run `headroom-node diagnose`. headroom_client_errors_total shows the protocol and the kind of error."
      # Exporters and client libraries try a few commands that a node lacks, so bad requests have a higher threshold.
      - alert: HeadroomClientErrors
        expr: >-
          rate(headroom_client_errors_total{kind="bad_request"}[5m]) > 1
          or rate(headroom_client_errors_total{kind=~"wrong_type|not_logged_in|wrong_login|not_allowed"}[5m]) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.protocol }} clients of {{ $labels.instance }} get {{ $value | humanize }} errors a second: {{ $labels.kind }}"
          do: "Find the error in the applications' logs. Look for an outdated password, a missing right or an unsupported command."
      # The last condition requires about 100 samples, so that one slow request raises no alert.
      # `headroom-node init` replaces the 50 ms with the plan's targets.
      - alert: HeadroomSlowRequests
        expr: >-
          (histogram_quantile(0.99, rate(headroom_operation_duration_seconds_bucket{kind="read"}[5m])) > 0.05
          or histogram_quantile(0.99, rate(headroom_operation_duration_seconds_bucket{kind="write"}[5m])) > 0.05
          ) and rate(headroom_operation_duration_seconds_count[5m]) > 100 / 300
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the p99 {{ $labels.kind }} latency of {{ $labels.namespace }} on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          do: "Run `headroom-node diagnose`, which finds slow devices, starved CPUs and hot keys. Check that this rule has your own targets."
      - alert: HeadroomEvicting
        expr: headroom_eviction == 2 unless headroom_eviction_lru == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "records of {{ $labels.namespace }} are being evicted on {{ $labels.instance }}"
          do: "Add memory or a node, unless this is a cache."
      - alert: HeadroomEvictionStalled
        expr: headroom_eviction == 3
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "eviction cannot bring {{ $labels.namespace }} below evict-used on {{ $labels.instance }}"
          do: "headroom-node status names the cause, such as records without a TTL, overload, or a limit far below that of the other nodes. Raise the limit or add a node before writes stop."
      - alert: HeadroomReplicasSetAside
        expr: max by (job, cluster, namespace) (headroom_replicas_set_aside) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "old replicas of {{ $labels.namespace }} are set aside, and clients cannot read their records"
          do: "`headroom-node status` lists the nodes. Merge or drop their replicas with `headroom-node resolve`."
      - alert: HeadroomMigrationStuck
        expr: headroom_migrate_partitions_left > 0 and rate(headroom_migrate_bytes_total[15m]) == 0 unless headroom_partitions_under_replicated > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has pending migrations that make no progress"
          do: "Run `headroom-node status`, and look for full or failed devices and broken links."
      - alert: HeadroomDamagedRecords
        expr: increase(headroom_device_damaged_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "device {{ $labels.path }} of {{ $labels.instance }} returned corrupt records"
          do: "Replace the device. The records are repaired from other replicas."
      - alert: HeadroomDeviceHangs
        expr: increase(headroom_device_hangs_total[10m]) >= 2
        labels: {severity: ticket}
        annotations:
          summary: "device {{ $labels.path }} of {{ $labels.instance }} hangs repeatedly"
          do: "Check the device, its file system and the kernel's log."
      - alert: HeadroomCertificateEnds
        expr: headroom_certificate_ends_seconds - time() < 30 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "a certificate or certificate authority of {{ $labels.instance }} expires within 30 days"
          do: "Run `headroom-node status` on that node to see which one expires and how to replace it."
      - alert: HeadroomWritesDiscarded
        expr: increase(headroom_conflicts_discarded_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.namespace }}: acknowledged writes were discarded by last-write-wins after a network partition"
          do: "Find the cause of the network partition."
