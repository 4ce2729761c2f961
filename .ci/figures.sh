# Simulation scenarios that check the protocol's performance metrics ("figures") with examples/simulate. .ci/full
# sources this file. Times are in units of the one-way link latency; docs/benchmarks.md defines the metrics.
#
# Each metric has a target. A metric that does not meet its target yet also has a higher limit, which leaves a margin
# for variation between seeds. A scenario fails only if a metric exceeds its limit.

failures=()

# simulate runs examples/simulate with the given flags and saves the metrics for at_most. It prints the command that
# reproduces the run.
simulate() {
	if [ ! -x "$out/simulate" ]; then go build -o "$out/simulate" ./examples/simulate; fi
	flags=("$@" -seed "$seed")
	echo "--- go run ./examples/simulate ${flags[*]}"
	"$out/simulate" "${flags[@]}" -json 2>"$out/errors" | tail -n 1 >"$out/figures" || { cat "$out/errors"; fail "examples/simulate ${flags[*]}"; }
}

# figure prints the value of metric $1 in the last simulation.
figure() { grep -o "\"$1\":[-0-9.e+]*" "$out/figures" | cut -d: -f2; }

# exceeds reports whether the number $1 is greater than the number $2.
exceeds() { awk -v a="$1" -v b="$2" 'BEGIN { exit !(a > b) }'; }

# at_most prints metric $1 of the last simulation next to its target, $2, and records a failure if the metric exceeds
# the limit $3. The limit defaults to the target, and "-" means that there is no limit.
at_most() {
	local value limit=${3:-$2} verdict=""
	value=$(figure "$1")
	if exceeds "$value" "$2"; then verdict="above target, limit $limit"; fi
	if [ "$limit" != - ] && exceeds "$value" "$limit"; then
		verdict="FAILED, limit $limit"
		failures+=("$1 is $value, want at most $limit: go run ./examples/simulate ${flags[*]}$(first_failing_seed "$1" "$limit")")
	fi
	printf '%-32s %10s   target %-8s %s\n' "$1" "$value" "$2" "$verdict"
}

# want_zero checks that each of the given metrics is 0.
want_zero() { for name; do at_most "$name" 0; done; }

# first_failing_seed reruns the trials of the last simulation one at a time, and prints the first seed for which metric $1
# exceeds the limit $2.
first_failing_seed() {
	local trials=1 i name=$1 bound=$2 all=("${flags[@]}") one
	for ((i = 0; i < ${#all[@]}; i++)); do if [ "${all[i]}" = -trials ]; then trials=${all[i + 1]}; fi; done
	if ((trials == 1)); then return; fi
	for ((i = 0; i < trials; i++)); do
		one=("${all[@]}" -trials 1 -seed $((seed + i)))
		"$out/simulate" "${one[@]}" -json 2>/dev/null | tail -n 1 >"$out/one"
		if exceeds "$(grep -o "\"$name\":[-0-9.e+]*" "$out/one" | cut -d: -f2)" "$bound"; then
			echo "; seed $((seed + i)) alone exceeds the limit: -trials 1 -seed $((seed + i))"
			return
		fi
	done
	echo "; no single seed exceeds the limit"
}

# scenarios runs the named scenarios, and then fails if any metric has exceeded its limit.
scenarios() {
	local scenario
	for scenario; do "$scenario"; done
	if ((${#failures[@]})); then fail "$(printf '%s\n' "${failures[@]}")"; fi
}

figures() {
	scenarios settled_10 settled_100 first_100 cold_100 loss_10 loss_100 crash_10 crash_100 partition_100 clocks_20 labels_99
}

figures_large() {
	scenarios load_300 zones_999 placed_1000 settled_1000 large_10000
}

figures_joins() {
	scenarios first_1000 cold_1000 join_1000
}

figures_faults() {
	scenarios partition_10 loss_1000 datagrams_1000 churn_1000 partition_1000
}

# The scenarios follow. The number in each name is the size of the cluster.

settled_10() {
	simulate -nodes 10 -trials 20 -updates 100
	at_most copies_mean 1.01
	at_most last_mean 2.35
	at_most hops_max 4
	at_most hot_ratio 1.3 1.35
	at_most idle_bytes_per_link_s 10
}

settled_100() {
	simulate -nodes 100 -trials 10
	at_most copies_mean 1.01
	at_most last_mean 4.1
	at_most hops_max 4 5
	at_most hot_ratio 1.3 1.35
	at_most idle_bytes_per_link_s 10
}

settled_1000() {
	# With only 60 updates, some node is a neighbor of three writers and sends 1.4 times the mean.
	simulate -nodes 1000 -trials "${1:-3}" -updates 120
	at_most copies_mean 1.01
	at_most last_mean 4.5
	at_most hops_max 5
	at_most control_bytes_per_update_node 60 66
	at_most hot_ratio 1.3 1.5 # the seed decides how many writers the busiest node has as neighbors
	at_most idle_bytes_per_link_s 10
}

placed_1000() {
	simulate -nodes 1000 -placed
	at_most copies_mean 1.01
	at_most last_mean 4.3 4.4
	at_most hops_max 4 5
}

first_100() {
	simulate -nodes 100 -sponsor known -trials "${1:-10}"
	at_most copies_first 1.05
	want_zero undelivered
	simulate -nodes 100 -sponsor dead -trials "${1:-3}"
	at_most copies_first 1.5 1.7
	want_zero undelivered
}

first_1000() {
	simulate -nodes 1000 -sponsor known
	at_most copies_first 1.05
	want_zero undelivered
}

cold_100() {
	simulate -nodes 100 -cold -trials "${1:-10}"
	at_most cold_time 20 24
	at_most cold_copies 1.05
	at_most cold_frames_per_node 13.3
	want_zero undelivered
	simulate -nodes 100 -cold -kill 5 -trials "${1:-10}"
	want_zero undelivered
}

cold_1000() {
	simulate -nodes 1000 -cold
	at_most cold_time 35
	at_most cold_copies 1.05
	at_most cold_frames_per_node 19.9
	want_zero undelivered
	simulate -nodes 1000 -cold -dial 2 # include the latency of a handshake in each dial
	at_most cold_time 60 -
	at_most cold_copies 1.1
	at_most cold_frames_per_node 29.9
	want_zero undelivered
}

join_1000() {
	simulate -nodes 1000 -join 3
	at_most join_copies 1.05 1.08
	at_most join_state_time 3 8
	at_most join_extra_bytes 45000
	want_zero undelivered
}

loss_10() {
	simulate -nodes 10 -loss 0.05 -datagram -trials "${1:-20}"
	want_zero undelivered
}

loss_100() {
	simulate -nodes 100 -loss 0.05 -datagram
	want_zero undelivered
}

loss_1000() {
	simulate -nodes 1000 -loss 0.05
	# Grafting and advertising sooner after a late push would lower this to 8.5, but cost 25% more control bytes.
	at_most delivery_p99 9.3 10.5
	at_most copies_mean 1.2
	want_zero undelivered
	simulate -nodes 1000 -loss 0.05 -eager 2
	at_most delivery_p99 6.2 7
	at_most copies_mean 2
	want_zero undelivered
}

datagrams_1000() {
	simulate -nodes 1000 -loss 0.05 -datagram
	at_most delivery_p99 15
	want_zero undelivered
	# Lost frames occasionally cause a false suspicion. The version vectors that follow can cost twice as much as the default
	# 20 updates, so the mean traffic needs a longer run.
	simulate -nodes 1000 -loss 0.05 -datagram -updates 200
	at_most bytes_over_floor 4 5
	want_zero undelivered
}

crash_10() {
	simulate -nodes 10 -kill 1 -trials 200
	at_most stall_max 15
	want_zero disconnected undelivered
	simulate -nodes 10 -kill 1 -silent -trials 200
	at_most stall_max 20
	want_zero disconnected undelivered
}

crash_100() {
	simulate -nodes 100 -kill 30 -trials 10
	at_most last_mean 12
	want_zero undelivered
}

churn_1000() {
	simulate -nodes 1000 -churn 0.01 "$@"
	at_most delivery_p999 12
	at_most last_max 18 # about 12, or 25 if the pushes of new origins extend the graft timeout (rule T5)
	want_zero undelivered
}

# partition checks a cluster after a partition has healed. Paths should be as short as in a stable cluster of the
# same size. $1 is the limit of heal_p99, and $2 and $3 are the target and the limit of hops_max.
partition() {
	want_zero undelivered
	at_most heal_p99 20 "$1"
	at_most heal_copies 1.5
	at_most hops_max "$2" "$3"
	want_zero cut_vertices
}

partition_10() {
	simulate -nodes 10 -partition 24h
	want_zero undelivered cut_vertices
}

partition_100() {
	simulate -nodes 100 -partition 20s -trials "${1:-3}"
	partition 30 4 5
}

partition_1000() {
	simulate -nodes 1000 -partition 20s
	partition 30 5 6
}

load_300() {
	simulate -nodes 300 -rate 1
	at_most bytes_over_floor 1.45
	at_most delivery_p99 4.5 5
	want_zero undelivered
}

zones_999() {
	simulate -nodes 999 -zones 3
	at_most wan_copies 0.15
	at_most last_mean 4.5
}

# labels_99 has three labeled zones that are 1.5 ms apart. At most 3 copies of an update cross, or 5 under churn.
labels_99() {
	simulate -nodes 99 -zones 3 -latency 500us -labels
	at_most wan_copies 0.0303
	simulate -nodes 99 -zones 3 -latency 500us -labels -churn 0.01
	at_most wan_copies 0.0505
	want_zero undelivered
}

clocks_20() {
	local nodes
	for nodes in 20 2; do
		simulate -nodes "$nodes" -skew 1h -trials "${1:-3}"
		want_zero expired_early immortal pinned
		exceeds "$(figure clock_remarks)" 0 || failures+=("no node reported the clock skew: go run ./examples/simulate ${flags[*]}")
	done
}

large_10000() {
	local i
	for i in 1 2; do
		simulate -nodes 10000 -placed -maxpeers 16
		cat "$out/figures" >>"$out/large"
	done
	at_most copies_mean 1.01
	at_most last_mean 4.4
	at_most hops_max 5
	at_most heap_mb 4096
	at_most wall_ms 60000 -
	[ "$(grep -o '"trace":"[0-9a-f]*"' "$out/large" | sort -u | wc -l)" = 1 ] || failures+=("10,000 nodes: the traces differ")
}
