# Alerting rules for Prometheus, for nodes that show the metrics of this package. Name this file
# under rule_files, and change what does not suit your network. docs/guide/metrics.md explains the
# metrics, and alerts_test.yml has an example of each alert. The rules expect one network a job.
groups:
  - name: grapevine
    rules:
      - alert: GrapevinePartitioned
        expr: grapevine_partitioned == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is cut off from its network"
          description: >-
            If the log of the node says "no link to any peer", it has the reason for each address:
            correct the network, the certificates or the resolvers that it names. Otherwise the nodes
            with KeepSentinel are down or cut off: restart them, or restore the connection to them.

      - alert: GrapevineDown
        expr: up == 0 and on (job) last_over_time(grapevine_ready[1d]) # all nodes may be down
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer"
          description: >-
            Start the node, or mend its machine, its network or the address of its metrics. If it is gone for
            good, remove it from the targets of Prometheus.

      - alert: GrapevineNotReady
        expr: grapevine_ready == 0 and grapevine_partitioned == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no running node"
          description: >-
            The node has stopped, has left, or cannot write to its Store. If that was not on purpose,
            look for "node stops" and "store failed" in its log. Correct the cause, and restart the
            process if the node has stopped.

      - alert: GrapevineNotCaughtUp
        expr: grapevine_caught_up == 0 and grapevine_ready == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not have all infos of its network"
          description: >-
            Pause a rolling restart. Then check whether the limits of the node let it hold as much as
            its peers do, and whether its links last.

      - alert: GrapevineMembersDiffer
        expr: >- # a node always sees fewer members than another; or half of all, as in two equal parts
          min by (job) (max_over_time(grapevine_members{state="alive"}[5m]) and ignoring (state) grapevine_ready == 1)
          < max by (job) (min_over_time(grapevine_members{state="alive"}[5m]) and ignoring (state) grapevine_ready == 1)
          or 2 * min by (job) (grapevine_members{state="alive"} and ignoring (state) grapevine_ready == 1)
          <= count by (job) (grapevine_ready == 1 unless on (job, instance) grapevine_node_info{node_id="0"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the nodes of {{ $labels.job }} do not see the same members"
          description: >-
            The network is probably in parts. Compare grapevine_members of all nodes to find the
            parts, and restore the connection between them.

      - alert: GrapevineMemberFailed
        expr: max by (job) (grapevine_member_failed_seconds and grapevine_ready == 1) > 600
        labels:
          severity: warning
        annotations:
          summary: "a member of {{ $labels.job }} has failed {{ $value | humanizeDuration }} ago"
          description: >-
            Restart the nodes that the log names in "member failed". If one will not come back, write
            "gossipd forget NODE", or call Forget of package members, on any node.

      - alert: GrapevinePeersRefused
        expr: >-
          sum by (job, instance, reason) (increase(
          grapevine_refusals_total{reason=~"other_cluster|version|unauthorized|not_member|wrong_node_id|corrupt|misbehaved"}[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "links of {{ $labels.instance }} are refused: {{ $labels.reason }}"
          description: >-
            Look for "link refused" in the log of the node, which names the peer. Correct the cluster
            ID, the version, the certificate, the node ID or the limits of one of the two.

      - alert: GrapevineInfosRefused
        expr: increase(grapevine_infos_refused_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused infos"
          description: >-
            Look for "info refused" in the log of the node, which has the key and the reason. Correct
            the program that writes it, or raise the limit that the log names on all nodes.

      - alert: GrapevineLimitReached
        expr: >- # the second part also holds where the node was full before the first scrape
          increase(grapevine_limit_hits_total[10m]) > 0
          or grapevine_infos >= floor(1.25 * grapevine_infos_limit)
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no room for the infos of its peers"
          description: >-
            Raise Limits.Infos or Limits.Origins on all nodes (for gossipd, --max-keys raises both), or
            have programs write fewer keys. Until then this node lacks what it refuses: "info refused"
            in its log has the keys.

      - alert: GrapevineNearlyFull
        expr: grapevine_infos > 0.8 * grapevine_infos_limit
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds four fifths of the infos that it may"
          description: >-
            Look for "Limits.Infos is nearly reached" in the log of the node: it names who writes the
            most. Raise the limit on all nodes, or have programs write fewer keys.

      - alert: GrapevineTombstonesEvicted
        expr: >- # increase alone misses what a node counts between its start and the first scrape
          increase(grapevine_tombstones_evicted_total[1h]) > 0
          or grapevine_tombstones_evicted_total > 0 and time() - grapevine_start_time_seconds < 3600
          or grapevine_tombstones_evicted_total > 0
          unless last_over_time(grapevine_tombstones_evicted_total[1d] offset 1h)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has evicted tombstones, so deleted keys may come back"
          description: >-
            A node that missed these deletions can restore the keys when it reconnects. Raise
            Limits.Tombstones (for gossipd, --max-tombstones) on all nodes, or delete fewer distinct keys.
            If grapevine_tombstones is well below its limit, raise Limits.Origins instead.

      - alert: GrapevineRetentionExceeded
        expr: >- # increase alone misses what a node counts between its start and the first scrape
          increase(grapevine_retention_exceeded_total[1h]) > 0
          or grapevine_retention_exceeded_total > 0 and time() - grapevine_start_time_seconds < 3600
          or grapevine_retention_exceeded_total > 0
          unless last_over_time(grapevine_retention_exceeded_total[1d] offset 1h)
        labels:
          severity: warning
        annotations:
          summary: "deleted keys may have come back on {{ $labels.instance }}"
          description: >-
            This node or a peer was down or partitioned for longer than tombstones are retained (30 times
            TombstoneTTL). Look for "deleted infos may come back" in the log of the node, and delete
            the keys that have returned again.

      - alert: GrapevineClockWrong
        expr: grapevine_clock_offset_seconds != 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: >-
            Repair the time synchronisation of the host. The node corrects its stamps meanwhile.

      - alert: GrapevineCertificateNeedsCare
        expr: grapevine_certificate_needs_care == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the certificate of {{ $labels.instance }} ends soon, or cannot be used"
          description: >-
            Look for "the certificate needs care" in the log of the node, and renew certificate and key. New
            links fail once the certificate has ended.

      - alert: GrapevineStoreFailing
        expr: increase(grapevine_store_errors_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write to its Store"
          description: >-
            Check the free space and the permissions of the disk. Do not stop all nodes before that:
            infos of Config.KeepInfos that no Store has would be lost.

      - alert: GrapevineResolverFailing
        expr: increase(grapevine_resolver_errors_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "a resolver of {{ $labels.instance }} fails"
          description: >-
            Look for "resolver failed" in the log of the node, and correct the name, the file or the
            DNS server. The links go on, but the node may not find others after a restart.

      - alert: GrapevineCallbackPanics
        expr: increase(grapevine_callback_panics_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "a callback on {{ $labels.instance }} panics"
          description: >-
            Look for "callback panicked" in the log of the node, which has the key and the stack.
            Correct the callback: it has missed these infos.

      - alert: GrapevineCallbackLate
        expr: grapevine_callback_delay_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a callback on {{ $labels.instance }} is {{ $value | humanizeDuration }} late"
          description: >-
            A callback or watch of the program hangs, or is too slow. The live page and Gossip.Callbacks
            name it, and a goroutine profile shows where it waits. Restart the program if nobody can look
            now.

      - alert: GrapevineInfosLate
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (
          rate(grapevine_propagation_seconds_bucket[10m]))) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the slowest infos reach {{ $labels.instance }} after {{ $value | humanizeDuration }}"
          description: >-
            Look for nodes without processor time, then for a slow network.
