# Tests for alerts.yml. Run them with: promtool test rules alerts_test.yml
#
# In each test, the instance "bad" triggers the alert, and "good" stays just below the threshold.
# Every test lists all alerts that fire at any time.
rule_files: [alerts.yml]
evaluation_interval: 30s

tests:
  - name: no alert when one node of a healthy cluster restarts
    interval: 30s
    input_series:
      - {series: 'grapevine_ready{job="j",instance="a"}', values: '1x20 0x1 1x80'}
      - {series: 'grapevine_ready{job="j",instance="b"}', values: '1x80'}
      - {series: 'grapevine_partitioned{job="j",instance="a"}', values: '0x20 1x1 0x60'}
      - {series: 'grapevine_partitioned{job="j",instance="b"}', values: '0x80'}
      - {series: 'grapevine_caught_up{job="j",instance="a"}', values: '1x20 0x3 1x60'}
      - {series: 'grapevine_caught_up{job="j",instance="b"}', values: '1x80'}
      - {series: 'grapevine_members{job="j",instance="a",state="alive"}', values: '2x20 1x1 2x60'}
      - {series: 'grapevine_members{job="j",instance="b",state="alive"}', values: '2x20 1x1 2x60'}
      - {series: 'grapevine_member_unreplaced_seconds{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_member_unreplaced_seconds{job="j",instance="b"}', values: '0x20 1+30x1 0x60'}
      - {series: 'grapevine_clock_offset_seconds{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_refusals_total{job="j",instance="a",by="peer",reason="duplicate_node"}', values: '0x20 0x1 1x60'}
      - {series: 'grapevine_infos_refused_total{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_store_errors_total{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_resolver_errors_total{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_callback_delay_seconds{job="j",instance="a"}', values: '0x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="a",le="0.004"}', values: '0+9x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="a",le="+Inf"}', values: '0+9x80'}
    promql_expr_test:
      - {expr: &fired 'group by (alertname, job, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))', eval_time: 40m}

  - name: GrapevinePartitioned
    interval: 30s
    input_series:
      - {series: 'grapevine_partitioned{job="j",instance="bad"}', values: '0x10 1x3 0x20'}
      - {series: 'grapevine_partitioned{job="j",instance="good"}', values: '0x10 1x1 0x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevinePartitioned", job="j", instance="bad"}', value: 1}]

  - name: GrapevineDown
    interval: 30s
    input_series:
      - {series: 'up{job="j",instance="bad"}', values: '1x10 0x11 1x20'}
      - {series: 'up{job="j",instance="good"}', values: '1x10 0x8 1x20'}
      - {series: 'grapevine_ready{job="j",instance="bad"}', values: '1x10 stale _x10 1x80'}
      - {series: 'grapevine_ready{job="j",instance="good"}', values: '1x10 stale _x7 1x80'}
      - {series: 'up{job="without nodes",instance="a"}', values: '0x50'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineDown", job="j", instance="bad"}', value: 1}]

  - name: no alert for healthy clusters that differ only in the label "namespace"
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="j",namespace="prod",instance="a"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",namespace="prod",instance="a",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",namespace="prod",instance="b"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",namespace="prod",instance="b",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",namespace="prod",instance="c"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",namespace="prod",instance="c",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",namespace="test",instance="a"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",namespace="test",instance="a",state="alive"}', values: '1x20'}
      - {series: 'up{job="j",namespace="without nodes",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 20m}

  - name: no alert for healthy clusters that differ only in the label "cluster"
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="j",cluster="prod",instance="a"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",cluster="prod",instance="a",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",cluster="prod",instance="b"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",cluster="prod",instance="b",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",cluster="prod",instance="c"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",cluster="prod",instance="c",state="alive"}', values: '3x20'}
      - {series: 'grapevine_ready{job="j",cluster="test",instance="a"}', values: '1x20'}
      - {series: 'grapevine_members{job="j",cluster="test",instance="a",state="alive"}', values: '1x20'}
      - {series: 'up{job="j",cluster="without nodes",instance="a"}', values: '0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 20m}

  - name: alerts name the faulty cluster, and a healthy one with the same instances does not hide the fault
    interval: 1m
    input_series:
      - {series: 'up{job="j",cluster="c",namespace="bad",instance="c"}', values: '0x30'}
      - {series: 'grapevine_ready{job="j",cluster="c",namespace="bad",instance="a"}', values: '1x30'}
      - {series: 'grapevine_ready{job="j",cluster="c",namespace="bad",instance="b"}', values: '1x30'}
      - {series: 'grapevine_members{job="j",cluster="c",namespace="bad",instance="a",state="alive"}', values: '2x30'}
      - {series: 'grapevine_members{job="j",cluster="c",namespace="bad",instance="b",state="alive"}', values: '1x30'}
      - {series: 'grapevine_member_unreplaced_seconds{job="j",cluster="c",namespace="bad",instance="a"}', values: '0+60x30'}
      - {series: 'grapevine_refusals_total{job="j",cluster="c",namespace="bad",instance="a",reason="version"}', values: '0+1x30'}
      - {series: 'grapevine_method_calls_total{job="j",cluster="c",namespace="bad",instance="a",method="m",result="timeout"}', values: '0+1x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="bad",instance="a",le="1"}', values: '0+0x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="bad",instance="a",le="10"}', values: '0+1x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="bad",instance="a",le="+Inf"}', values: '0+1x30'}
      - {series: 'up{job="j",cluster="c",namespace="good",instance="c"}', values: '1x30'}
      - {series: 'grapevine_ready{job="j",cluster="c",namespace="good",instance="a"}', values: '1x30'}
      - {series: 'grapevine_ready{job="j",cluster="c",namespace="good",instance="b"}', values: '1x30'}
      - {series: 'grapevine_members{job="j",cluster="c",namespace="good",instance="a",state="alive"}', values: '2x30'}
      - {series: 'grapevine_members{job="j",cluster="c",namespace="good",instance="b",state="alive"}', values: '2x30'}
      - {series: 'grapevine_member_unreplaced_seconds{job="j",cluster="c",namespace="good",instance="a"}', values: '0+0x30'}
      - {series: 'grapevine_refusals_total{job="j",cluster="c",namespace="good",instance="a",reason="version"}', values: '0+0x30'}
      - {series: 'grapevine_method_calls_total{job="j",cluster="c",namespace="good",instance="a",method="m",result="ok"}', values: '0+1000x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="good",instance="a",le="1"}', values: '0+1000x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="good",instance="a",le="10"}', values: '0+1000x30'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",cluster="c",namespace="good",instance="a",le="+Inf"}', values: '0+1000x30'}
    promql_expr_test:
      - expr: group by (alertname, cluster, namespace) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="GrapevineCallsFailing", cluster="c", namespace="bad"}', value: 1}
          - {labels: '{alertname="GrapevineDown", cluster="c", namespace="bad"}', value: 1}
          - {labels: '{alertname="GrapevineInfosLate", cluster="c", namespace="bad"}', value: 1}
          - {labels: '{alertname="GrapevineMemberFailed", cluster="c", namespace="bad"}', value: 1}
          - {labels: '{alertname="GrapevineMembersDiffer", cluster="c", namespace="bad"}', value: 1}
          - {labels: '{alertname="GrapevinePeersRefused", cluster="c", namespace="bad"}', value: 1}

  - name: GrapevineDown if the program adds labels that its target does not have
    interval: 1m
    input_series:
      - {series: 'up{job="both",instance="a"}', values: '0x10'}
      - {series: 'grapevine_ready{job="both",cluster="c",namespace="n",instance="b"}', values: '1x10'}
      - {series: 'up{job="cluster",namespace="n",instance="a"}', values: '0x10'}
      - {series: 'grapevine_ready{job="cluster",cluster="c",namespace="n",instance="b"}', values: '1x10'}
      - {series: 'up{job="namespace",cluster="c",instance="a"}', values: '0x10'}
      - {series: 'grapevine_ready{job="namespace",cluster="c",namespace="n",instance="b"}', values: '1x10'}
    promql_expr_test:
      - expr: *fired
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="GrapevineDown", job="both", instance="a"}', value: 1}
          - {labels: '{alertname="GrapevineDown", job="cluster", instance="a"}', value: 1}
          - {labels: '{alertname="GrapevineDown", job="namespace", instance="a"}', value: 1}

  - name: GrapevineNotReady
    interval: 30s
    input_series:
      - {series: 'grapevine_ready{job="j",instance="bad"}', values: '1x10 0x11 1x80'}
      - {series: 'grapevine_ready{job="j",instance="good"}', values: '1x10 0x8 1x80'}
      - {series: 'grapevine_partitioned{job="j",instance="bad"}', values: '0x50'}
      - {series: 'grapevine_partitioned{job="j",instance="good"}', values: '0x50'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineNotReady", job="j", instance="bad"}', value: 1}]

  - name: GrapevineNotCaughtUp
    interval: 30s
    input_series:
      - {series: 'grapevine_caught_up{job="j",instance="bad"}', values: '0x11 1x20'}
      - {series: 'grapevine_caught_up{job="j",instance="good"}', values: '0x8 1x20'}
      - {series: 'grapevine_ready{job="j",instance="bad"}', values: '1x80'}
      - {series: 'grapevine_ready{job="j",instance="good"}', values: '1x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineNotCaughtUp", job="j", instance="bad"}', value: 1}]

  - name: GrapevineReadinessCheckFailing
    interval: 30s
    input_series:
      - {series: 'grapevine_readiness_check{job="j",instance="bad"}', values: '0x21 1x60'}
      - {series: 'grapevine_readiness_check{job="j",instance="good"}', values: '0x18 1x60'}
      - {series: 'grapevine_readiness_check{job="j",instance="behind"}', values: '0x80'}
      - {series: 'grapevine_caught_up{job="j",instance="bad"}', values: '1x80'}
      - {series: 'grapevine_caught_up{job="j",instance="good"}', values: '1x80'}
      - {series: 'grapevine_caught_up{job="j",instance="behind"}', values: '0x80'}
      - {series: 'grapevine_ready{job="j",instance="bad"}', values: '1x80'}
      - {series: 'grapevine_ready{job="j",instance="good"}', values: '1x80'}
      - {series: 'grapevine_ready{job="j",instance="behind"}', values: '1x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineReadinessCheckFailing", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineNotCaughtUp", job="j", instance="behind"}', value: 1}

  - name: GrapevineStalled
    interval: 30s
    input_series:
      - {series: 'grapevine_lag_stalled{job="j",instance="bad"}', values: '0x10 1x20 0x20'}
      - {series: 'grapevine_lag_seconds{job="j",instance="bad"}', values: '0x10 10+30x20 0x20'}
      - {series: 'grapevine_lag_stalled{job="j",instance="good"}', values: '0x10 1x1 0x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineStalled", job="j", instance="bad"}', value: 1}]

  - name: GrapevineLagging
    interval: 30s
    input_series:
      - {series: 'grapevine_lag_seconds{job="j",instance="bad"}', values: '0x10 10+30x10 0x20'}
      - {series: 'grapevine_lag_stalled{job="j",instance="bad"}', values: '0x40'}
      - {series: 'grapevine_lag_seconds{job="j",instance="good"}', values: '0x10 10+30x9 0x20'}
      - {series: 'grapevine_lag_stalled{job="j",instance="good"}', values: '0x40'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineLagging", job="j", instance="bad"}', value: 1}]

  - name: GrapevineAddressUnreachable
    interval: 30s
    input_series:
      - {series: 'grapevine_address_unreachable{job="j",instance="bad"}', values: '0x10 1x11 0x20'}
      - {series: 'grapevine_address_unreachable{job="j",instance="good"}', values: '0x10 1x8 0x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineAddressUnreachable", job="j", instance="bad"}', value: 1}]

  - name: GrapevineInfosWithheld
    interval: 30s
    input_series:
      - {series: 'grapevine_infos_withheld{job="j",instance="bad"}', values: '0x10 2x11 0x20'}
      - {series: 'grapevine_infos_withheld{job="j",instance="good"}', values: '0x10 2x8 0x20'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineInfosWithheld", job="j", instance="bad"}', value: 1}]

  - name: GrapevineMembersDiffer
    interval: 30s
    input_series:
      - {series: 'grapevine_members{job="bad",instance="a",state="alive"}', values: '5x10 3x21 5x30'}
      - {series: 'grapevine_members{job="bad",instance="b",state="alive"}', values: '5x10 2x21 5x30'}
      - {series: 'grapevine_ready{job="bad",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="bad",instance="b"}', values: '1x80'}
      - {series: 'grapevine_members{job="bad halves",instance="a",state="alive"}', values: '2x10 1x11 2x30'}
      - {series: 'grapevine_members{job="bad halves",instance="b",state="alive"}', values: '2x10 1x11 2x30'}
      - {series: 'grapevine_ready{job="bad halves",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="bad halves",instance="b"}', values: '1x80'}
      - {series: 'grapevine_members{job="good",instance="a",state="alive"}', values: '2x60'}
      - {series: 'grapevine_members{job="good",instance="has left",state="alive"}', values: '3x60'}
      - {series: 'grapevine_members{job="good",instance="joins",state="alive"}', values: '1x8 2x60'}
      - {series: 'grapevine_ready{job="good",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="good",instance="joins"}', values: '1x80'}
      - {series: 'grapevine_ready{job="good",instance="has left"}', values: '0x80'}
      - {series: 'grapevine_ready{job="good",instance="without an ID"}', values: '1x80'}
      - {series: 'grapevine_ready{job="good",instance="without an ID, too"}', values: '1x80'}
      - {series: 'grapevine_members{job="good",instance="without an ID",state="alive"}', values: '2x60'}
      - {series: 'grapevine_members{job="good",instance="without an ID, too",state="alive"}', values: '2x60'}
      - {series: 'grapevine_node_info{job="good",instance="a",node_id="1"}', values: '1x60'}
      - {series: 'grapevine_node_info{job="good",instance="without an ID",node_id="0"}', values: '1x60'}
      - {series: 'grapevine_node_info{job="good",instance="without an ID, too",node_id="0"}', values: '1x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineMembersDiffer", job="bad"}', value: 1}
          - {labels: '{alertname="GrapevineMembersDiffer", job="bad halves"}', value: 1}

  - name: no alert when each scrape catches a different phase of a rolling restart
    interval: 30s
    input_series:
      - {series: 'grapevine_ready{job="j",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="j",instance="b"}', values: '1x80'}
      - {series: 'grapevine_members{job="j",instance="a",state="alive"}', values: '9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9x20'}
      - {series: 'grapevine_members{job="j",instance="b",state="alive"}', values: '8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 8 9 9x20'}
      - {series: 'grapevine_member_unreplaced_seconds{job="j",instance="a"}', values: '9x25 0x20'}
    promql_expr_test:
      - {expr: *fired, eval_time: 40m}

  - name: GrapevineMemberFailed
    interval: 30s
    input_series:
      - {series: 'grapevine_member_unreplaced_seconds{job="bad",instance="a"}', values: '0x10 5+30x20 0x20'}
      - {series: 'grapevine_member_unreplaced_seconds{job="good",instance="a"}', values: '0x10 5+30x18 0x20'}
      - {series: 'grapevine_member_unreplaced_seconds{job="good",instance="has stopped"}', values: '5+30x50'}
      - {series: 'grapevine_ready{job="bad",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="good",instance="a"}', values: '1x80'}
      - {series: 'grapevine_ready{job="good",instance="has stopped"}', values: '0x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineMemberFailed", job="bad"}', value: 1}]

  - name: GrapevinePeersRefused
    interval: 30s
    input_series:
      - {series: 'grapevine_refusals_total{job="j",instance="bad",by="this_node",reason="version"}', values: '0x10 1+1x20 21x40'}
      - {series: 'grapevine_refusals_total{job="j",instance="good",by="this_node",reason="version"}', values: '0x10 1x60'}
      - {series: 'grapevine_refusals_total{job="j",instance="bad",by="peer",reason="busy"}', values: '0+1x70'}
      - {series: 'grapevine_refusals_total{job="j",instance="good",by="peer",reason="busy"}', values: '0+1x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevinePeersRefused", job="j", instance="bad"}', value: 1}]

  - name: GrapevineInfosRefused
    interval: 30s
    input_series:
      - {series: 'grapevine_infos_refused_total{job="j",instance="bad"}', values: '0x10 1x60'}
      - {series: 'grapevine_infos_refused_total{job="j",instance="good"}', values: '7x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineInfosRefused", job="j", instance="bad"}', value: 1}]

  - name: GrapevineLimitReached
    interval: 30s
    input_series:
      - {series: 'grapevine_limit_hits_total{job="j",instance="bad"}', values: '0x10 1x60'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="good"}', values: '7x70'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="bad from the start"}', values: '7x70'}
      - {series: 'grapevine_infos{job="j",instance="bad from the start"}', values: '126x70'}
      - {series: 'grapevine_infos_limit{job="j",instance="bad from the start"}', values: '101x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineLimitReached", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineLimitReached", job="j", instance="bad from the start"}', value: 1}
          - {labels: '{alertname="GrapevineNearlyFull", job="j", instance="bad from the start"}', value: 1}

  - name: GrapevineNearlyFull
    interval: 30s
    input_series:
      - {series: 'grapevine_infos{job="j",instance="bad"}', values: '10x10 81x70'}
      - {series: 'grapevine_infos_limit{job="j",instance="bad"}', values: '100x80'}
      - {series: 'grapevine_infos{job="j",instance="good"}', values: '10x10 79x70'}
      - {series: 'grapevine_infos_limit{job="j",instance="good"}', values: '100x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineNearlyFull", job="j", instance="bad"}', value: 1}]

  - name: GrapevineOriginsNearlyFull
    interval: 30s
    input_series:
      - {series: 'grapevine_origins{job="j",instance="bad"}', values: '10x10 80x70'}
      - {series: 'grapevine_origins_limit{job="j",instance="bad"}', values: '100x80'}
      - {series: 'grapevine_origins{job="j",instance="good"}', values: '10x10 79x70'}
      - {series: 'grapevine_origins_limit{job="j",instance="good"}', values: '100x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineOriginsNearlyFull", job="j", instance="bad"}', value: 1}]

  - name: GrapevineBytesNearlyFull
    interval: 30s
    input_series:
      - {series: 'grapevine_infos_bytes{job="j",instance="bad"}', values: '10x10 80x70'}
      - {series: 'grapevine_infos_warning_bytes{job="j",instance="bad"}', values: '80x80'}
      - {series: 'grapevine_infos_bytes{job="j",instance="good"}', values: '10x10 79x70'}
      - {series: 'grapevine_infos_warning_bytes{job="j",instance="good"}', values: '80x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineBytesNearlyFull", job="j", instance="bad"}', value: 1}]

  - name: GrapevineQuotaNearlyFull
    interval: 30s
    input_series:
      - {series: 'grapevine_writer_bytes{job="j",instance="bad"}', values: '10x10 81x70'}
      - {series: 'grapevine_writer_limit_bytes{job="j",instance="bad"}', values: '100x80'}
      - {series: 'grapevine_writer_bytes{job="j",instance="good"}', values: '10x10 79x70'}
      - {series: 'grapevine_writer_limit_bytes{job="j",instance="good"}', values: '100x80'}
      - {series: 'grapevine_writer_bytes{job="j",instance="good without a quota"}', values: '500x80'}
      - {series: 'grapevine_writer_limit_bytes{job="j",instance="good without a quota"}', values: '0x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineQuotaNearlyFull", job="j", instance="bad"}', value: 1}]

  - name: GrapevinePaused
    interval: 30s
    input_series:
      - {series: 'grapevine_paused_seconds_total{job="j",instance="bad"}', values: '0x75 20x5'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good"}', values: '0+0.5x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevinePaused", job="j", instance="bad"}', value: 1}]

  - name: GrapevinePaused after a pause in which the node answers no scrape
    interval: 1m
    input_series:
      - {series: 'grapevine_paused_seconds_total{job="j",instance="1 minute"}', values: '0x10 stale 60x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="4 minutes"}', values: '0x10 stale _x3 240x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="5 minutes"}', values: '0x10 stale _x4 300x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="10 minutes"}', values: '7x10 stale _x9 607x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="59 minutes"}', values: '0x10 stale _x58 3540x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="65 minutes"}', values: '0x10 stale _x64 3900x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="2 hours"}', values: '0x10 stale _x119 7200x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="pushed"}', values: '0x10 _x10 600x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="just after a restart"}', values: '900x10 0 stale _x9 600x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good after a restart"}', values: '900x10 stale _x9 1x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good as a new series"}', values: '_x20 900x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good while unreachable"}', values: '900x10 stale _x9 900x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good while Prometheus is down for 30 minutes"}', values: '0+1x10 _x30 41+1x20'}
      - {series: 'grapevine_paused_seconds_total{job="j",instance="good while Prometheus is down for 2 hours"}', values: '0+2x10 _x120 262+2x20'}
    promql_expr_test:
      - expr: &firedEver 'group by (alertname, job, instance) (count_over_time(ALERTS{alertstate="firing"}[4h]))'
        eval_time: 150m
        exp_samples:
          - {labels: '{alertname="GrapevinePaused", job="j", instance="1 minute"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="4 minutes"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="5 minutes"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="10 minutes"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="59 minutes"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="65 minutes"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="2 hours"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="pushed"}', value: 1}
          - {labels: '{alertname="GrapevinePaused", job="j", instance="just after a restart"}', value: 1}
      - expr: group by (alertname, instance) (ALERTS) # the alert ends five minutes after the pause
        eval_time: 27m

  - name: alerts on single events notice those that occur between distant scrapes
    interval: 1m
    input_series:
      - {series: 'grapevine_infos_refused_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_infos_refused_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_writes_limited_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_writes_limited_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="bad"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="good"}', values: '60x180'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="bad"}', values: '0x10 stale _x69 1x90'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="good"}', values: '0x10 stale _x69 0x90'}
    promql_expr_test:
      - expr: *firedEver
        eval_time: 150m
        exp_samples:
          - {labels: '{alertname="GrapevineInfosRefused", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineLimitReached", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineWritesLimited", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineCallbackPanics", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineTombstonesEvicted", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineRetentionExceeded", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineVersionsBlocked", job="j", instance="bad"}', value: 1}
      - {expr: ALERTS, eval_time: 150m}

  - name: no alert for events that were counted before a restart or a gap in the scrapes
    interval: 1m
    input_series:
      - {series: 'grapevine_infos_refused_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_infos_refused_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_limit_hits_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_writes_limited_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_writes_limited_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="restarts"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="returns"}', values: '60x180'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="restarts"}', values: '3x70 stale _x69 0x20'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="returns"}', values: '3x70 stale _x69 3x20'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[90m])', eval_time: 160m} # three of these alerts cover the first hour of a new series

  - name: GrapevineWritesLimited
    interval: 30s
    input_series:
      - {series: 'grapevine_writes_limited_total{job="j",instance="bad"}', values: '0x70 1x10'}
      - {series: 'grapevine_writes_limited_total{job="j",instance="good"}', values: '3x80'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineWritesLimited", job="j", instance="bad"}', value: 1}]

  - name: GrapevineTombstonesEvicted names no node whose room is only nearly full
    interval: 30s
    input_series:
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="bad"}', values: '0 1 2 3 4'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="bad"}', values: '+Inf 60x3'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="good"}', values: '0x4'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="good"}', values: '60x4'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="GrapevineTombstonesEvicted", alertstate="firing", severity="warning", job="j", instance="bad"}', value: 1}

  - name: GrapevineTombstonesEvicted
    interval: 1m
    input_series:
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="bad"}', values: '0x150 1x30'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="bad"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="bad at the first scrape"}', values: '_x150 1x30'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="bad at the first scrape"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="bad again after a restart"}', values: '1x180'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="bad again after a restart"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="good"}', values: '0x180'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="good"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="good after an hour"}', values: '1x180'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="good after an hour"}', values: '60x180'}
      - {series: 'grapevine_tombstones_evicted_total{job="j",instance="good after a restart"}', values: '1x20 0x160'}
      - {series: 'grapevine_tombstone_retention_seconds{job="j",instance="good after a restart"}', values: '60x180'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="bad again after a restart"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good after an hour"}', values: '1x180'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="GrapevineTombstonesEvicted", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineTombstonesEvicted", job="j", instance="bad at the first scrape"}', value: 1}
          - {labels: '{alertname="GrapevineTombstonesEvicted", job="j", instance="bad again after a restart"}', value: 1}

  - name: GrapevineRetentionExceeded
    interval: 1m
    input_series:
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="bad"}', values: '0x150 1x30'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="bad at the first scrape"}', values: '_x150 1x30'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="bad again after a restart"}', values: '1x180'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="good"}', values: '0x180'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="good after an hour"}', values: '1x180'}
      - {series: 'grapevine_retention_exceeded_total{job="j",instance="good after a restart"}', values: '1x20 0x160'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="bad again after a restart"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good after an hour"}', values: '1x180'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="GrapevineRetentionExceeded", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineRetentionExceeded", job="j", instance="bad at the first scrape"}', value: 1}
          - {labels: '{alertname="GrapevineRetentionExceeded", job="j", instance="bad again after a restart"}', value: 1}

  - name: GrapevineVersionsBlocked
    interval: 1m
    input_series:
      - {series: 'grapevine_versions_blocked_total{job="j",instance="bad"}', values: '0x150 1x30'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="bad at the first scrape"}', values: '_x150 1x30'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="bad again after a restart"}', values: '1x180'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="good"}', values: '0x180'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="good after an hour"}', values: '1x180'}
      - {series: 'grapevine_versions_blocked_total{job="j",instance="good after a restart"}', values: '1x20 0x160'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="bad again after a restart"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good"}', values: '1x150 9000x30'}
      - {series: 'grapevine_start_time_seconds{job="j",instance="good after an hour"}', values: '1x180'}
    promql_expr_test:
      - expr: *fired
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="GrapevineVersionsBlocked", job="j", instance="bad"}', value: 1}
          - {labels: '{alertname="GrapevineVersionsBlocked", job="j", instance="bad at the first scrape"}', value: 1}
          - {labels: '{alertname="GrapevineVersionsBlocked", job="j", instance="bad again after a restart"}', value: 1}

  - name: GrapevineClockWrong
    interval: 30s
    input_series:
      - {series: 'grapevine_clock_offset_seconds{job="j",instance="bad"}', values: '0x10 -0.3x11 0x60'}
      - {series: 'grapevine_clock_offset_seconds{job="j",instance="good"}', values: '0x10 -0.3x8 0x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineClockWrong", job="j", instance="bad"}', value: 1}]

  - name: GrapevineCertificateNeedsCare
    interval: 30s
    input_series:
      - {series: 'grapevine_certificate_needs_care{job="j",instance="bad"}', values: '0x10 1x60'}
      - {series: 'grapevine_certificate_needs_care{job="j",instance="good"}', values: '0x10 1x8 0x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineCertificateNeedsCare", job="j", instance="bad"}', value: 1}]

  - name: GrapevineStoreFailing
    interval: 30s
    input_series:
      - {series: 'grapevine_store_errors_total{job="j",instance="bad"}', values: '0x10 1+1x15 16x60'}
      - {series: 'grapevine_store_errors_total{job="j",instance="good"}', values: '0x10 1x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineStoreFailing", job="j", instance="bad"}', value: 1}]

  - name: GrapevineResolverFailing
    interval: 30s
    input_series:
      - {series: 'grapevine_resolver_errors_total{job="j",instance="bad"}', values: '0x10 1+1x30 31x60'}
      - {series: 'grapevine_resolver_errors_total{job="j",instance="good"}', values: '0x10 1+1x5 6x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineResolverFailing", job="j", instance="bad"}', value: 1}]

  - name: GrapevineCallbackPanics
    interval: 30s
    input_series:
      - {series: 'grapevine_callback_panics_total{job="j",instance="bad"}', values: '0x10 1x60'}
      - {series: 'grapevine_callback_panics_total{job="j",instance="good"}', values: '7x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineCallbackPanics", job="j", instance="bad"}', value: 1}]

  - name: GrapevineCallbackLate
    interval: 30s
    input_series:
      - {series: 'grapevine_callback_delay_seconds{job="j",instance="bad"}', values: '0x10 30+30x15 0x60'}
      - {series: 'grapevine_callback_delay_seconds{job="j",instance="good"}', values: '0x10 30+30x8 0x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineCallbackLate", job="j", instance="bad"}', value: 1}]

  - name: GrapevineCallsFailing
    interval: 30s
    input_series:
      - {series: 'grapevine_method_calls_total{job="j",instance="bad",method="get",result="ok"}', values: '0+92x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="bad",method="get",result="timeout"}', values: '0+8x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="bad",method="put",result="ok"}', values: '0+100000x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="good",method="get",result="ok"}', values: '0+1000x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="good",method="get",result="busy"}', values: '0+9x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="good",method="get",result="interrupted"}', values: '0+500x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="one crash",method="get",result="ok"}', values: '0+100x80'}
      - {series: 'grapevine_method_calls_total{job="j",instance="one crash",method="get",result="unreachable"}', values: '0x10 300x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineCallsFailing", job="j", instance="bad"}', value: 1}]

  - name: GrapevineInfosLate
    interval: 30s
    input_series:
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="bad",le="0.25"}', values: '0+1x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="good",le="0.25"}', values: '0+1x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="bad",le="8.192"}', values: '0+1x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="good",le="8.192"}', values: '0+1x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="bad",le="16.384"}', values: '0+2x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="good",le="16.384"}', values: '0+1x10 20x0 21+1x70'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="bad",le="+Inf"}', values: '0+2x80'}
      - {series: 'grapevine_propagation_seconds_bucket{job="j",instance="good",le="+Inf"}', values: '0+1x10 20x0 21+1x70'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples: [{labels: '{alertname="GrapevineInfosLate", job="j", instance="bad"}', value: 1}]

  - name: GrapevineAllNodesGone, for scraped and pushed metrics, beside clusters that stay
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="scraped",instance="0"}', values: '1x20 stale'}
      - {series: 'up{job="scraped",instance="0"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="scraped",instance="1"}', values: '1x20 stale'}
      - {series: 'up{job="scraped",instance="1"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="pushed",instance="0"}', values: '1x20'}
      - {series: 'grapevine_ready{job="pushed",instance="1"}', values: '1x20'}
      - {series: 'grapevine_ready{job="good",instance="0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="good after a restart",instance="0"}', values: '1x20 stale _x2 1x70'}
      - {series: 'grapevine_ready{job="one of two namespaces",instance="0",namespace="a"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="one of two namespaces",instance="0",namespace="b"}', values: '1x90'}
      - {series: 'grapevine_ready{job="one of two sites",instance="0",cluster="a"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="one of two sites",instance="0",cluster="b"}', values: '1x90'}
      - {series: 'up{job="without nodes",instance="0"}', values: '1x20 stale'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineAllNodesGone", job="scraped"}', value: 1}
          - {labels: '{alertname="GrapevineAllNodesGone", job="pushed"}', value: 1}
          - {labels: '{alertname="GrapevineAllNodesGone", job="one of two namespaces"}', value: 1}
          - {labels: '{alertname="GrapevineAllNodesGone", job="one of two sites"}', value: 1}

  - name: GrapevineMostNodesGone
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="scraped",instance="0"}', values: '1x90'}
      - {series: 'up{job="scraped",instance="0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="scraped",instance="1"}', values: '1x20 stale'}
      - {series: 'up{job="scraped",instance="1"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="scraped",instance="2"}', values: '1x20 stale'}
      - {series: 'up{job="scraped",instance="2"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="pushed",instance="0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="pushed",instance="1"}', values: '1x20'}
      - {series: 'grapevine_ready{job="pushed",instance="2"}', values: '1x20'}
      - {series: 'grapevine_ready{job="good with half",instance="0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="good with half",instance="1"}', values: '1x90'}
      - {series: 'grapevine_ready{job="good with half",instance="2"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="good with half",instance="3"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="good after two rollouts",instance="0"}', values: '1x20'}
      - {series: 'grapevine_ready{job="good after two rollouts",instance="1"}', values: '_x20 1x1'}
      - {series: 'grapevine_ready{job="good after two rollouts",instance="2"}', values: '_x22 1x60'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineMostNodesGone", job="scraped"}', value: 1}
          - {labels: '{alertname="GrapevineMostNodesGone", job="pushed"}', value: 1}

  - name: kube-state-metrics tells a planned scale-down from pending pods
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="good",instance="0",namespace="a",pod="gossipd-0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="good",instance="1",namespace="a",pod="gossipd-1"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="good",instance="2",namespace="a",pod="gossipd-2"}', values: '1x20 stale'}
      - {series: 'kube_statefulset_replicas{job="kube",namespace="a",statefulset="gossipd"}', values: '3x20 1x70'}
      - {series: 'grapevine_ready{job="good at zero",instance="0",namespace="b",pod="gossipd-0"}', values: '1x20 stale'}
      - {series: 'kube_statefulset_replicas{job="kube",namespace="b",statefulset="gossipd"}', values: '1x20 0x70'}
      - {series: 'grapevine_ready{job="good Deployment",instance="0",namespace="c",pod="my-shop-7d9c5b6f4-x2k40"}', values: '1x90'}
      - {series: 'grapevine_ready{job="good Deployment",instance="1",namespace="c",pod="my-shop-7d9c5b6f4-x2k41"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="good Deployment",instance="2",namespace="c",pod="my-shop-7d9c5b6f4-x2k42"}', values: '1x20 stale'}
      - {series: 'kube_deployment_spec_replicas{job="kube",namespace="c",deployment="my-shop"}', values: '3x20 1x70'}
      - {series: 'grapevine_ready{job="pending",instance="0",namespace="d",pod="gossipd-0"}', values: '1x90'}
      - {series: 'grapevine_ready{job="pending",instance="1",namespace="d",pod="gossipd-1"}', values: '1x20 stale'}
      - {series: 'grapevine_ready{job="pending",instance="2",namespace="d",pod="gossipd-2"}', values: '1x20 stale'}
      - {series: 'kube_statefulset_replicas{job="kube",namespace="d",statefulset="gossipd"}', values: '3x90'}
      - {series: 'grapevine_ready{job="all pending",instance="0",namespace="e",pod="gossipd-0"}', values: '1x20 stale'}
      - {series: 'kube_statefulset_replicas{job="kube",namespace="e",statefulset="gossipd"}', values: '1x90'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineMostNodesGone", job="pending"}', value: 1}
          - {labels: '{alertname="GrapevineAllNodesGone", job="all pending"}', value: 1}
      - expr: 'group by (alertname, job) (ALERTS{alertstate="firing"})' # still firing after more than an hour
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="GrapevineMostNodesGone", job="pending"}', value: 1}
          - {labels: '{alertname="GrapevineAllNodesGone", job="all pending"}', value: 1}

  - name: GrapevineMemberFailed ignores replaced pods
    interval: 1m
    input_series:
      - {series: 'grapevine_ready{job="good",instance="a"}', values: '1x60'}
      - {series: 'grapevine_members{job="good",instance="a",state="alive"}', values: '4x19 3x6 4x35'}
      - {series: 'grapevine_member_failed_seconds{job="good",instance="a"}', values: '0x20 30+60x40'}
      - {series: 'grapevine_member_unreplaced_seconds{job="good",instance="a"}', values: '0x20 30+60x5 0x35'}
      - {series: 'grapevine_ready{job="lost while others join",instance="a"}', values: '1x60'}
      - {series: 'grapevine_members{job="lost while others join",instance="a",state="alive"}', values: '4x19 3x6 4x35'}
      - {series: 'grapevine_member_failed_seconds{job="lost while others join",instance="a"}', values: '0x20 30+60x40'}
      - {series: 'grapevine_member_unreplaced_seconds{job="lost while others join",instance="a"}', values: '0x20 30+60x40'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineMemberFailed", job="lost while others join"}', value: 1}

  - name: GrapevineRateLimiterIsolated
    interval: 1m
    input_series:
      - {series: 'grapevine_ratelimit_reports_failing{job="good",instance="a",limiter="api"}', values: '0x10 1x3 0x30'}
      - {series: 'grapevine_ratelimit_reports_failing{job="bad",instance="a",limiter="api"}', values: '0x10 1x33'}
    promql_expr_test:
      - expr: *fired
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="GrapevineRateLimiterIsolated", job="bad", instance="a"}', value: 1}
