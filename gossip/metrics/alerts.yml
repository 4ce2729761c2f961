# Prometheus alerting rules for the metrics that this package exports. List this file under
# rule_files, and adjust the thresholds to suit your cluster. The rules treat nodes as one
# cluster if they have the same labels "job", "namespace" and "cluster", of which the last two are optional.
# docs/operations.md shows how to load the alerts, and alerts_test.yml has an example of each alert.
#
# increase() sees only the samples within its range, so it misses what happens during a long gap in the scrapes.
# The alerts on single events therefore also compare a counter with its last sample before that range.
groups:
  - name: grapevine
    rules:
      # A deleted or pending pod is not a target, and pushed metrics have no targets at all, so "up == 0"
      # cannot report such nodes. These rules record how many nodes there are, for comparison with the past.
      - record: grapevine:nodes
        expr: >- # includes targets that are down, which GrapevineDown reports
          count by (cluster, namespace, job) (grapevine_ready
          or on (cluster, namespace, job, instance) (up and on (cluster, namespace, job) grapevine_ready))

      - record: grapevine:nodes_steady
        expr: min_over_time(grapevine:nodes[10m]) # ignores the overlap of old and new pods in a rollout

      # The StatefulSets and Deployments that run the nodes, derived from the names of their pods.
      - record: grapevine:workloads
        expr: >-
          group by (cluster, namespace, job, statefulset) (
          label_replace(grapevine_ready{pod=~".+-[0-9]+"}, "statefulset", "$1", "pod", "(.+)-[0-9]+"))
          or group by (cluster, namespace, job, deployment) (
          label_replace(grapevine_ready{pod=~".+-.+-.{5}"}, "deployment", "$1", "pod", "(.+)-.+-.{5}"))

      # The number of replicas that these workloads should have. It is absent without kube-state-metrics.
      - record: grapevine:nodes_wanted
        expr: >-
          sum by (cluster, namespace, job) (max_over_time(grapevine:workloads[1d])
          * on (cluster, namespace, statefulset, deployment) group_left ()
          (max by (cluster, namespace, statefulset) (kube_statefulset_replicas)
          or max by (cluster, namespace, deployment) (kube_deployment_spec_replicas)))

      - alert: GrapevinePartitioned
        expr: grapevine_partitioned == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is partitioned from its cluster"
          description: >-
            If the node logs "no link to any peer", that message gives the cause for each address: fix the
            network, certificates or resolvers accordingly. If a node has logged "members of its previous run
            have not answered", start those members or, if they are gone for good, bootstrap that node.
            Otherwise, the nodes with KeepSentinel are down
            or unreachable: restart them, or restore connectivity to them.

      - alert: GrapevineDown
        expr: >- # look back a day, because all nodes may be down; "up" lacks the labels that a program adds itself
          up == 0 and on (cluster, namespace, job) last_over_time(grapevine_ready[1d])
          or up{cluster=""} == 0 and on (namespace, job) last_over_time(grapevine_ready[1d])
          or up{namespace=""} == 0 and on (cluster, job) last_over_time(grapevine_ready[1d])
          or up{cluster="", namespace=""} == 0 and on (job) last_over_time(grapevine_ready[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} is not responding to scrapes"
          description: >-
            Check that the node is running, and that its machine and metrics address are reachable. If the
            node has been retired, remove it from the Prometheus targets.

      - alert: GrapevineAllNodesGone
        expr: max_over_time(grapevine:nodes[1d]) unless grapevine:nodes unless grapevine:nodes_wanted == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "no node of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} is reporting metrics"
          description: >-
            Check whether the nodes are running or their pods are pending, and then check service discovery or
            the metrics pipeline. If the cluster has been retired, silence this alert. It ends after a day.

      - alert: GrapevineMostNodesGone
        expr: >- # without kube-state-metrics, a smaller cluster counts as intended after an hour
          grapevine:nodes < max_over_time(grapevine:nodes_steady[1d]) / 2 < grapevine:nodes_wanted / 2
          or grapevine:nodes < max_over_time(grapevine:nodes_steady[1h]) / 2 unless grapevine:nodes_wanted
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "more than half of the nodes of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} have disappeared, leaving {{ $value }}"
          description: >-
            Check for pending or deleted pods, and do not restart the remaining nodes, which may hold the only
            copies of some entries. If the cluster was scaled down on purpose, silence this alert for an hour.

      - alert: GrapevineNotReady
        expr: grapevine_ready == 0 and grapevine_partitioned == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: >-
            The node has stopped, has left the cluster, or cannot write to its Store. If this is unexpected,
            search its log for "node stopped" and "failed to persist". Fix the cause, and restart the
            process if the node has stopped.

      - alert: GrapevineNotCaughtUp
        expr: grapevine_caught_up == 0 and grapevine_ready == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not caught up with its cluster"
          description: >-
            Pause any rolling restart. Then check that the node's limits are as high as those of its peers,
            and that its links are stable.

      - alert: GrapevineReadinessCheckFailing
        expr: grapevine_readiness_check == 0 and grapevine_caught_up == 1 and grapevine_ready == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running, but does not pass its readiness check"
          description: >-
            The node has reached no ready node, is missing oversized entries, or is draining, so a rollout cannot
            proceed. Do not stop other nodes. Its status page and "gossipd check" give the reason. If the
            cluster is new or all of its nodes were down, start the missing seeds or bootstrap one node.

      - alert: GrapevineStalled
        expr: grapevine_lag_stalled == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is behind its peers and is not advancing"
          description: >-
            The node reaches its peers, but their writes do not arrive, so it serves stale data. Its log and status
            page say whether a node is short of CPU, or the network path drops large packets. If many nodes are
            stalled, search their logs for "not advancing": the fault lies at the peer that most of them name.

      - alert: GrapevinePaused
        expr: >- # a paused node answers no scrape; the thresholds grow with the gap, over which harmless delays add up
          increase(grapevine_paused_seconds_total[5m]) > 15
          or grapevine_paused_seconds_total - last_over_time(grapevine_paused_seconds_total[1h] offset 5m) > 120
          or grapevine_paused_seconds_total - last_over_time(grapevine_paused_seconds_total[1d] offset 5m) > 3000
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} was paused or is short of CPU"
          description: >-
            The node has lost more than 15 seconds in five minutes, so its links close and its peers suspect it
            although the network may be sound. Check for CPU limits, swapping, and a suspended process or machine.

      - alert: GrapevineLagging
        expr: grapevine_lag_seconds > 300 unless min_over_time(grapevine_lag_stalled[1m]) == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been behind its peers for {{ $value | humanizeDuration }}"
          description: >-
            Writes arrive more slowly than they are made. If grapevine_lag_writes is falling, wait. Otherwise,
            write less, or give the node more bandwidth or CPU.

      - alert: GrapevineAddressUnreachable
        expr: grapevine_address_unreachable == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The peers of {{ $labels.instance }} cannot dial its advertised address"
          description: >-
            The node's log and status page name the address at which its peers see it. Open its port, correct
            Config.Advertise (for gossipd, --advertise), or set Config.DialOnly (--dial-only).

      - alert: GrapevineInfosWithheld
        expr: grapevine_infos_withheld > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is missing {{ $value }} entries because of size limits"
          description: >-
            Search the logs for "entry exceeds this node's size limits" to find the keys. Raise the limit on
            the nodes that log it (for gossipd, --max-value), or write smaller values under those keys.

      - alert: GrapevineMembersDiffer
        expr: >- # one node consistently sees fewer members than another, or at most half of them (an even split)
          min by (cluster, namespace, job) (
          max_over_time(grapevine_members{state="alive"}[5m]) and ignoring (state) grapevine_ready == 1)
          < max by (cluster, namespace, job) (
          min_over_time(grapevine_members{state="alive"}[5m]) and ignoring (state) grapevine_ready == 1)
          or 2 * min by (cluster, namespace, job) (grapevine_members{state="alive"} and ignoring (state) grapevine_ready == 1)
          <= count by (cluster, namespace, job) (grapevine_ready == 1
          unless on (cluster, namespace, job, instance) grapevine_node_info{node_id="0"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the nodes of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} disagree about cluster membership"
          description: >-
            The cluster is probably partitioned. Compare grapevine_members across nodes to identify the
            partitions, and restore connectivity between them.

      - alert: GrapevineMemberFailed
        expr: max by (cluster, namespace, job) (grapevine_member_unreplaced_seconds and grapevine_ready == 1) > 600
        labels:
          severity: warning
        annotations:
          summary: "a member of {{ $labels.job }}{{ with $labels.namespace }} in {{ . }}{{ end }} failed {{ $value | humanizeDuration }} ago"
          description: >-
            Restart the nodes named in "member failed" log messages. If a node will not return, run
            "gossipd forget NODE" or call members.View.Forget on any node.

      - alert: GrapevinePeersRefused
        expr: >-
          sum by (cluster, namespace, job, instance, reason) (increase(
          grapevine_refusals_total{reason=~"other_cluster|version|unauthorized|not_member|wrong_node_id|corrupt|misbehaved|hub_full"}[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "links to or from {{ $labels.instance }} are being refused: {{ $labels.reason }}"
          description: >-
            Search the node's log for "link refused" to identify the peer. Then fix the cluster ID, version,
            certificate, node ID or limits of the node or the peer.

      - alert: GrapevineInfosRefused
        expr: >-
          increase(grapevine_infos_refused_total[10m]) > 0
          or grapevine_infos_refused_total > last_over_time(grapevine_infos_refused_total[1d] offset 10m)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has rejected entries"
          description: >-
            Search the node's log for "entry from peer refused" or "local write refused" to find the key and
            the reason. Fix the application that writes the key or, if a limit was exceeded, raise that
            limit on all nodes.

      - alert: GrapevineLimitReached
        expr: >- # the last two conditions catch a node that was already full at the first scrape
          increase(grapevine_limit_hits_total[10m]) > 0
          or grapevine_limit_hits_total > last_over_time(grapevine_limit_hits_total[1d] offset 10m)
          or grapevine_infos >= floor(1.25 * grapevine_infos_limit)
          or grapevine_incomplete == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is full and is rejecting entries from its peers"
          description: >-
            Raise Limits.Bytes, Limits.Infos (for gossipd, --max-keys) or Limits.Origins on all nodes, or delete
            entries. Until then, the node's replica is incomplete, or new nodes cannot join. The log lines
            "entry from peer refused" and "limit reached" name the limit.

      - alert: GrapevineNearlyFull
        expr: grapevine_infos > 0.8 * grapevine_infos_limit
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is above 80% of its entry limit"
          description: >-
            Search the node's log for "entry count is approaching Limits.Infos" to see which node writes the
            most. Raise the limit on all nodes, or write fewer keys.

      - alert: GrapevineOriginsNearlyFull
        expr: grapevine_origins >= 0.8 * grapevine_origins_limit
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is above 80% of its limit on origins"
          description: >-
            At the limit, new nodes cannot join. Raise Limits.Origins on all nodes or leave it unset, or delete
            the entries of past runs.

      - alert: GrapevineBytesNearlyFull
        expr: grapevine_infos_bytes >= grapevine_infos_warning_bytes
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The entries on {{ $labels.instance }} are approaching the limit on bytes"
          description: >-
            The status page lists the largest writers and key prefixes, and the hidden entries of failed members.
            Delete entries, or raise Limits.Bytes on all nodes. A node that does not set Limits.Bytes warns from
            512 MiB on.

      - alert: GrapevineQuotaNearlyFull
        expr: grapevine_writer_bytes >= 0.8 * (grapevine_writer_limit_bytes > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used 80% of its quota"
          description: >-
            Delete entries that this node wrote, or raise its Limits.WriterBytes.

      - alert: GrapevineWritesLimited
        expr: >-
          increase(grapevine_writes_limited_total[10m]) > 0
          or grapevine_writes_limited_total > last_over_time(grapevine_writes_limited_total[1d] offset 10m)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is refusing the application's writes"
          description: >-
            The error that the application receives names the limit, and so does the status page while writes
            are refused. Delete entries, write less, or raise that limit. Oversized keys and values do not count.

      - alert: GrapevineTombstonesEvicted
        # increase() alone misses events between a node's start and its first scrape.
        expr: >-
          last_over_time(grapevine_tombstone_retention_seconds[10m]) < +Inf
          and (
            increase(grapevine_tombstones_evicted_total[1h]) > 0
            or grapevine_tombstones_evicted_total > 0 and time() - grapevine_start_time_seconds < 3600
            or grapevine_tombstones_evicted_total > 0
            unless grapevine_tombstones_evicted_total <= last_over_time(grapevine_tombstones_evicted_total[1d] offset 1h)
          )
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has evicted tombstones that an absent node may need'
          description: >-
            A node or a disk that has been absent for more than {{ $value | humanizeDuration }} is too old to return, because
            it can bring deleted keys back. Give it an empty store. To allow for longer absences, raise Limits.Tombstones
            (for gossipd, --max-tombstones) on all nodes. If grapevine_tombstones is well below eight times its limit, raise
            Limits.Bytes or Limits.Origins instead. The node's log names the prefix of the keys.

      - alert: GrapevineRetentionExceeded
        expr: >- # increase() alone misses events between a node's start and its first scrape
          increase(grapevine_retention_exceeded_total[1h]) > 0
          or grapevine_retention_exceeded_total > 0 and time() - grapevine_start_time_seconds < 3600
          or grapevine_retention_exceeded_total > 0
          unless grapevine_retention_exceeded_total <= last_over_time(grapevine_retention_exceeded_total[1d] offset 1h)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} may have keys that were deleted or withdrawn"
          description: >-
            This node or a peer was down or partitioned for so long that tombstones have been evicted
            (see grapevine_tombstone_retention_seconds), or was restored from an old copy of its store. Search the
            node's log for "deleted entries may reappear", and delete any keys that have reappeared.
            If the log says "may list announcements that have been withdrawn" instead, the outage exceeded the
            grapevine_withdrawal_retention_seconds of a peer. The node may then show users who have logged out
            until the time in that message, which is at most an hour later. To allow for longer outages, raise
            Limits.Tombstones (for gossipd, --max-tombstones) on all nodes.

      - alert: GrapevineVersionsBlocked
        expr: >- # increase() alone misses events between a node's start and its first scrape
          increase(grapevine_versions_blocked_total[1h]) > 0
          or grapevine_versions_blocked_total > 0 and time() - grapevine_start_time_seconds < 3600
          or grapevine_versions_blocked_total > 0
          unless grapevine_versions_blocked_total <= last_over_time(grapevine_versions_blocked_total[1d] offset 1h)
        labels:
          severity: warning
        annotations:
          summary: "versioned writes on {{ $labels.instance }} have no effect because a key has a timestamp in the future"
          description: >-
            Search the node's log for "versioned write had no effect" to find the key, and fix the clock or the data
            that the timestamp came from. Then, while all nodes are running and connected, write the key with
            WriteOptions.Repair (for gossipd, put --repair).

      - alert: GrapevineClockWrong
        expr: grapevine_clock_offset_seconds != 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: >-
            Fix time synchronization on the host. In the meantime, the node corrects the timestamps of its
            writes.

      - alert: GrapevineCertificateNeedsCare
        expr: grapevine_certificate_needs_care == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires soon or is unusable"
          description: >-
            Search the node's log for "TLS certificate needs attention", and renew the certificate and key.
            New links will fail once the certificate expires.

      - alert: GrapevineStoreFailing
        expr: increase(grapevine_store_errors_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write to its Store"
          description: >-
            The node's log has the cause, such as a full or stalled disk. Do not stop the whole cluster until this is fixed, or entries
            that no node has persisted will be lost.

      - alert: GrapevineResolverFailing
        expr: increase(grapevine_resolver_errors_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "a resolver on {{ $labels.instance }} is failing"
          description: >-
            Search the node's log for "resolver failed", and fix the host name, seed file or DNS server.
            Existing links are not affected, but the node may be unable to rejoin after a restart.

      - alert: GrapevineCallbackPanics
        expr: >-
          increase(grapevine_callback_panics_total[10m]) > 0
          or grapevine_callback_panics_total > last_over_time(grapevine_callback_panics_total[1d] offset 10m)
        labels:
          severity: warning
        annotations:
          summary: "a callback on {{ $labels.instance }} has panicked"
          description: >-
            Search the node's log for "callback panicked" to find the key and the stack trace, and fix the
            callback. The updates that caused the panics are not delivered again.

      - alert: GrapevineCallbackLate
        expr: grapevine_callback_delay_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a callback on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: >-
            One of the application's callbacks or watches is stuck or too slow. The status page and
            Gossip.Callbacks identify it, and a goroutine profile shows where it is blocked. If you cannot
            investigate now, restart the application.

      - alert: GrapevineCallsFailing
        expr: >-
          sum by (cluster, namespace, job, instance, method) (
          rate(grapevine_method_calls_total{result!~"ok|interrupted"}[5m]))
          / sum by (cluster, namespace, job, instance, method) (rate(grapevine_method_calls_total[5m])) > 0.01
        for: 10m # longer than the range above, so that the calls lost in one crash do not fire the alert
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ or $labels.method \"other methods\" }} from {{ $labels.instance }} fail"
          description: >-
            The label "result" of grapevine_method_calls_total gives the cause. The node's status page also
            shows the latest error, which names the member that was called.

      - alert: GrapevineRateLimiterIsolated
        expr: grapevine_ratelimit_reports_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the rate limiter {{ $labels.limiter }} on {{ $labels.instance }} cannot report to the other nodes"
          description: >-
            The node admits only its equal share of each limit, so it refuses tenants that are within their
            limits. Limiter.Stats gives the cause, which is usually Limits.WriterBytes, Bytes or WriteRate.

      - alert: GrapevineInfosLate
        expr: >-
          histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (
          rate(grapevine_propagation_seconds_bucket[10m]))) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "99th percentile propagation delay to {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: >-
            Check for CPU-starved nodes first, then for network latency.
