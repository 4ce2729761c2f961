# The test kit: its runs repeat, and it finds bugs.
parts=(reproducible planted overlay)
on_demand=(databases replays detection)
for_release=([reproducible]=10)

# reproducible repeats 200 seeds of the test of all features, and of each example that simulates a cluster without the runtime
# overlay. GRAPEVINE_RUNS sets another number. Four fifths of the seeds run three times in a perturbed build, in which the overlay gives
# each run another schedule; see internal/sim/seeded. The others run twice as users run them, beside busy loops.
# The seeds after a test have shown a race before.
reproducible() {
	local dir tests known n overlay fifth=$(((${GRAPEVINE_RUNS:-$(portion 200)} + 4) / 5))
	full_size 'PerturbedBuild|ReplayLine' ./internal/acceptance/kittest
	overlay=$(go run ./gossiptest/locks -seeded)
	while read -r dir tests known; do
		echo "--- $dir"
		go -C "$dir" test -c -o "$out/reproducible" -overlay="$overlay" -tags grapevine_perturb .
		for n in $known; do repeat "$dir" "$tests" "$n" 1; done
		together "repeat $dir $tests $seed $((2 * fifth))" "repeat $dir $tests $((seed + 2 * fifth)) $((2 * fifth))"
		go -C "$dir" test -c -o "$out/reproducible" .
		busy repeat "$dir" "$tests" $((seed + 4 * fifth)) "$fifth"
	done <<-EOF
		internal/acceptance/featuretest Everything 179881964100045 179881964100147
		gossip/presence UnderFaults|OnlyTrueLeaves|Reproducible
		examples/tutorial Chaos
		examples/cache Chaos|LostInCrash
		examples/ring RingConverges|OnlyKeys
		examples/downstream FlagsConverge|TestRestart
		examples/downstream/silences FullDisk|OutliveEverything
		examples/raft TestRead$
		examples/service UnderFaults|LimitsRecipe|Presence 179879013800044
	EOF
}

# repeat runs the tests $2 in the directory $1 with $4 seeds from $3. It names each seed, because Sim.Sometimes then only warns
# about a state that the seed does not reach.
repeat() {
	local n
	for ((n = $3; n < $3 + $4; n++)); do
		(cd "$1" && GOSSIPTEST_CHECK=all GOSSIPTEST_SEED=$n "$out/reproducible" -test.run="$2") || return
	done
}

planted() { full_size '.*' ./internal/acceptance/plantedtest; }

# with_overlay runs the function $1 with the runtime overlay. The other arguments are flags for gossiptest/locks.
with_overlay() {
	local overlay
	need_root
	has ip || debian iproute2
	overlay=$(go run ./gossiptest/locks -dir "$out/overlay" "${@:2}")
	(GOFLAGS="$(go env GOFLAGS) -overlay=$overlay" "$1")
}

# overlay tests the Go runtime overlay of gossiptest/locks. Virtual time must advance while goroutines are blocked on a mutex.
# With -seeded, runs must repeat, faults must behave as documented and expose planted bugs, package net must work on the
# simulated network, and filestore must survive power failures.
overlay() {
	with_overlay locks_tests
	with_overlay seeded_tests -seeded
}
locks_tests() { isolated_test -count=5 -v ./gossiptest/locks/testdata/waits; }
seeded_tests() {
	local test=(isolated_test -v -tags seeded)
	"${test[@]}" -cpu=1,4 ./gossiptest/locks/testdata/seeded
	GRAPEVINE_FULL=1 "${test[@]}" ./internal/acceptance/overlaytest
	GRAPEVINE_FULL=1 "${test[@]}" -run='^Test(MissingFsync|GroupCommit|CheckThenAct|PowerLoss)$' ./internal/acceptance/plantedtest ./storage/filestore
	isolated_test -tags seeded ./internal/acceptance/tcptest
	(cd examples/raft && "${test[@]}" -run='^TestOneTrace$' .)
	(cd internal/thirdparty/compare && "${test[@]}" -run='^TestOneTrace$' ./seeded)
}

# databases tests bbolt and etcd under crashes and power loss, on 100 seeds.
databases() { with_overlay databases_tests -seeded; }
databases_tests() { (cd internal/thirdparty/databases && GOSSIPTEST_RUNS=100 isolated_test -v .); }

# replays checks that simulations of complete nodes, goroutines included, are deterministic. With one CPU or two, and
# with or without the race detector, a seed must give the same trace and a failure the same message. The core-only
# simulator must also take the same steps as the complete nodes.
replays() {
	compiler
	export GRAPEVINE_FULL=1
	go test -count=1 -v -timeout=3h -run='^TestReplay$' ./internal/sim/simhost | tee "$out/replays"
	CGO_ENABLED=1 go test -count=1 -v -race -timeout=1h -run='^TestReplay$' ./internal/sim/simhost | tee -a "$out/replays"
	local traces
	traces=$(grep -o '[0-9]* nodes, seed .*, trace [0-9a-f]*' "$out/replays" | sort | uniq -c)
	echo "$traces"
	if grep -qv '^ *2 ' <<<"$traces"; then fail "traces differ between runs with and without the race detector"; fi
	thousand
	go test -count=1 -v -timeout=10m -run='^TestProductionAddsNothing$' ./gossiptest/sim
	CGO_ENABLED=1 go test -count=1 -v -timeout=10m -run='^TestSameFailure$' ./gossiptest
}

# thousand checks that a simulation of 1,000 nodes gives the same trace on every run, with and without -race.
thousand() {
	go test -count=2 -v -run='^TestThousandNodes$' ./gossiptest/sim | tee "$out/thousand"
	CGO_ENABLED=1 go test -count=1 -v -race -timeout=30m -run='^TestThousandNodes$' ./gossiptest/sim | tee -a "$out/thousand"
	local traces
	traces=$(grep -o 'trace [0-9a-f]*' "$out/thousand" | sort | uniq -c)
	echo "$traces"
	[ "$(wc -l <<<"$traces")" = 1 ] || fail "the simulation of 1,000 nodes is not deterministic: its traces differ between runs"
}

# detection compares the time to detect a failure, and the false failures, with those of memberlist. It rewrites the chart
# in docs/benchmarks.md.
detection() { with_overlay detection_test -seeded; }
detection_test() { (cd internal/thirdparty/compare && isolated_test -v -tags seeded -run='^TestDetection$' ./seeded -chart="$PWD/../../../docs/detection.svg"); }
