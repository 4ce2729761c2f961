# Exhaustive and random searches for faults.
parts=(histories schedules model chaos fuzzing store_faults overlaps adoption discovery replacements absences restarts ratelimit_plans bridge_plans planted_faults)
# A search with a patch in .ci/planted runs for at least five times as many seeds as its faults have needed.
for_release=([schedules]=5 [model]=10 [chaos]=10 [fuzzing]=10 [overlaps]=16 [discovery]=25 [adoption]=10 [replacements]=11 [absences]=6
	[store_faults]=20 [restarts]=10 [ratelimit_plans]=10 [bridge_plans]=10)

# histories checks convergence after all short histories of one key.
histories() { GRAPEVINE_EXHAUSTIVE=1 GOGC=400 go test -count=1 -v -timeout=4h -run='^TestHistories$' ./internal/core; }

# schedules checks the invariants of the protocol under random faults.
schedules() {
	together "seeds $(portion 5000)" "seeds $(portion 5000) TestOutages"
	together "seeds $(portion 1000) TestIdlePeriods" "seeds $(portion 2000) TestCongestion" "meetings $(portion 1000)"
}

# seeds simulates $1 random fault schedules with the test $2 (default TestSeeds). A failure prints its seed.
seeds() {
	GOGC=800 go test -count=1 -v -timeout=4h -run="^${2:-TestSeeds}\$" ./internal/sim/search -base="$seed" -seeds="$1"
}

# meetings simulates the bootstrap of $1 clusters whose resolvers initially return only some of the nodes, no nodes,
# or dead nodes.
meetings() {
	go test -count=1 -v -timeout=4h -run='^TestMeet$' ./internal/sim/search -base="$seed" -meetings="$1" | grep -v '^    .*: seed .*one \(network\|cluster\) after [0-9]*s$'
}

# model runs each test of modeltest in a process of its own, because a plan uses only one CPU.
model() {
	go test -c -o "$out/model" ./internal/acceptance/modeltest
	together "model_plans TestModel $(portion 2000)" "model_plans TestDeploys $(portion 2000)"
}
model_plans() { GOMAXPROCS=1 GRAPEVINE_MODEL=$2,$seed "$out/model" -test.v -test.timeout=4h -test.run="^$1\$"; }

# chaos runs calls, events, rooms and three examples under up to 1,000 fault schedules.
chaos() {
	GOSSIPTEST_RUNS=$(portion 1000)
	export GOSSIPTEST_BASE=$seed GOSSIPTEST_RUNS
	go test -count=1 -v -timeout=4h -run='^TestChaos$' ./gossip/calls ./gossip/events
	GOSSIPTEST_RUNS=$(portion 200) go test -count=1 -v -timeout=4h -run='UnderFaults|OnlyTrueLeaves' ./gossip/presence
	go -C examples/downstream test -count=1 -v -timeout=4h -run='^TestSilencesOutliveEverything$' ./silences
	GOSSIPTEST_RUNS=$(portion 200) go test -count=1 -v -timeout=4h -run='^TestFlagsUnderFaults$' ./examples/service
	GOSSIPTEST_RUNS=$(portion 300) go -C examples/cache test -count=1 -v -timeout=4h -run='^TestChaos$' .
}

# fuzzing runs each fuzz target of every module for a minute. It all but disables the minimization of inputs, which could
# use up the whole duration and is only useful when debugging a failure.
fuzzing() {
	git grep -o '^func Fuzz[[:alnum:]_]*' -- '*_test.go' | sed -E 's|^|./|; s|/[^/]*:func | |' >"$out/targets"
	local package target
	while read -r package target; do
		echo "--- $package $target"
		if ! go -C "$package" test -run='^$' -fuzz="^$target\$" -fuzztime="$(portion 60)s" -fuzzminimizetime=1x . </dev/null >"$out/fuzz" 2>&1; then
			cat "$out/fuzz"
			fail "$package $target"
		fi
		grep '^fuzz: elapsed' "$out/fuzz" | tail -n 1
	done <"$out/targets"
}

# store_faults checks the persisted entries in 10,000 histories of two or three processes with faults of the store, and after failovers.
# It also cuts the power of a node with a directory 8,000 times.
store_faults() {
	GRAPEVINE_HISTORIES=$(portion 10000),$seed GOGC=400 go test -count=1 -v -timeout=4h -run='^Test(Model|Failover)' ./internal/node/infodb
	GRAPEVINE_POWER_LOSSES=$(portion 1000),$seed go test -count=1 -timeout=4h -run='^TestNodeLosesPower$' ./storage/filestore
}

# overlaps runs two processes on one store: first the aimed cases, and then the search. Unless the searches are shortened, the aimed cases
# visit every call of the store.
overlaps() {
	local package=./internal/acceptance/overlaptest status=0
	GOSSIPTEST_BASE=$seed GRAPEVINE_EXHAUSTIVE=$((percent >= 100)) full_size '.*' -skip='^TestOverlaps$' "$package" |
		grep -Ev '^(=== | +--- PASS|gossiptest: .* runs with )' || status=1
	GOSSIPTEST_BASE=$seed GOSSIPTEST_RUNS=$(portion 2500) go test -count=1 -cpu=1 -v -timeout=4h -run='^TestOverlaps$' "$package" || status=1
	return "$status"
}

# discovery checks that nodes find each other through three kinds of broker, and that their links survive its faults. Most cases
# run each seed on all three kinds.
discovery() {
	local package=./internal/acceptance/discoverytest status=0
	export GOGC=400 GOSSIPTEST_BASE=$seed GOSSIPTEST_CHECK=none
	GOSSIPTEST_RUNS=$(portion 4) go test -count=1 -cpu=1 -timeout=4h "$package" || status=1
	GOSSIPTEST_RUNS=$(portion 47) go test -count=1 -cpu=1 -timeout=4h -run='^TestListenerIsReplaced$' "$package" || status=1 # its faults are the rarest
	full_size IdleTraffic -cpu=1 "$package" | grep -v '^=== ' || status=1
	full_size 'Cluster.*|Search' ./transport/msgtransport | grep -Ev '^(=== | +--- PASS)' || status=1
	return "$status"
}

# adoption runs pods on one shared database: first the costs with up to 30 pods and a year of deploys, and then 2,000 random histories.
adoption() {
	local package=./internal/acceptance/adoptiontest status=0
	GOGC=400 full_size 'Cost.*|Year' -cpu=1 "$package" | grep -v '^=== ' || status=1
	GOSSIPTEST_BASE=$seed GOSSIPTEST_RUNS=$(portion 2000) GOGC=400 go test -count=1 -cpu=1 -timeout=4h -run='^TestSearch$' "$package" || status=1
	return "$status"
}

# replacements replaces every node of 10,000 clusters that have the default settings.
replacements() {
	GOSSIPTEST_RUNS=$(portion 10000) GOSSIPTEST_BASE=$seed GOGC=400 \
		go test -count=1 -cpu=1 -v -timeout=4h -run='^TestReplacements$' ./internal/acceptance/defaultstest |
		grep -Ev '^ +[0-9.hmµns]+: | passes:$'
}

# absences deletes ten times the tombstone budget while a node is absent, in 600 histories.
absences() {
	GOSSIPTEST_RUNS=$(portion 600) GOSSIPTEST_BASE=$seed GOGC=400 go test -count=1 -cpu=1 -timeout=4h -run='^TestAbsences$' ./internal/acceptance/deletiontest
}

# restarts crashes and stops nodes that have stored writes during a partition, in 200 histories.
restarts() {
	GOSSIPTEST_RUNS=$(portion 200) GOSSIPTEST_BASE=$seed GOGC=400 \
		go test -count=1 -cpu=1 -timeout=4h -run='^TestRestartsKeepConfirmedWrites$' ./internal/acceptance/livestest
}

# ratelimit_plans compares the rate limiter with exact buckets on 600 random plans, in two processes.
ratelimit_plans() {
	go test -c -o "$out/ratelimit" ./gossip/ratelimit
	together "limiter_plans $seed" "limiter_plans $((seed + 1))"
}
limiter_plans() { GOMAXPROCS=1 GOSSIPTEST_BASE=$1 GOSSIPTEST_RUNS=$(portion 150) "$out/ratelimit" -test.timeout=4h -test.run='^TestPlans'; }

# bridge_plans compares the bridge with memberlist on 300 random plans. It also plays the plans that have found faults in the order
# of broadcasts, or in bursts. memberlist's own randomness has no seed, so such a fault shows only in some runs.
bridge_plans() {
	local plans
	for plans in 1,1798583484{101,140,171,292} 1,1798589163171 1,1798589361144 1,1798593274039 \
		1,1798601872{465,642} 1,1798602717221 1,1798643501176 1,1798660000278 "$(portion 300),$seed"; do
		GRAPEVINE_PLANS=$plans go -C gossip/memberlist test -count=1 -v -timeout=4h -run='^TestPlans$' ./internal/comparetest
	done
}

# planted_faults checks that the searches find the faults in .ci/planted. Each patch adds faults to the library that the variable
# GRAPEVINE_PLANT selects. It begins with a line "plant NAME TEST RUNS: description" for each fault. A line "package DIRECTORY" says where
# the tests are, unless the patch is named after an acceptance package.
#
# A failure may have another cause than the fault. The same runs must therefore pass without it, but only in a patch with the line
# "control". For the other searches that would take too long, and their own parts have to show that they pass.
planted_faults() { together planted_queue planted_queue; }

# planted_queue checks each patch that no other process has claimed by creating its directory.
planted_queue() {
	local patch name status=0
	for patch in .ci/planted/*.patch; do
		name=$(basename "$patch" .patch)
		if mkdir "$out/planted-$name" 2>/dev/null; then find_planted "$patch" "$name" || status=1; fi
	done
	return "$status"
}
find_planted() {
	local dir=$out/planted-$2 package files file replacements=() name test runs status=0
	package=$(sed -n 's/^package //p' "$1")
	package=${package:-internal/acceptance/$2}
	mapfile -t files < <(git apply --numstat "$1" | cut -f 3)
	tar -c "${files[@]}" | tar -x -C "$dir"
	git -C "$dir" apply -C1 "$PWD/$1" || return
	for file in "${files[@]}"; do replacements+=("\"$PWD/$file\": \"$dir/$file\""); done
	(IFS=,; echo "{\"Replace\": {${replacements[*]}}}") >"$dir/overlay.json"
	go -C "$package" test -c -vet=off -overlay="$dir/overlay.json" -o "$dir/test" . || return

	while read -r _ name test runs _; do
		planted_runs "$name" "$test" "${runs%:}" || true
		if grep -q '^--- FAIL' "$dir/log"; then
			echo "$2 finds $name"
		else
			echo "FAIL: $2 does not find $name in ${runs%:} runs"
			status=1
		fi
	done < <(grep '^plant ' "$1")

	grep -qx control "$1" || return "$status"
	while read -r _ _ test runs _; do
		if ! planted_runs none "$test" "${runs%:}"; then
			cat "$dir/log"
			echo "FAIL: $test of $2 fails without a fault"
			status=1
		fi
	done < <(grep '^plant ' "$1" | sort -k4,4nr | awk '!seen[$3]++') # the most runs of each test
	return "$status"
}

# planted_runs runs the test $2 of find_planted's binary with the fault $1, on $3 seeds from base 1. Each search reads one of the variables.
# It runs outside the package's directory, whose saved failures would find some faults in place of the seeds.
planted_runs() (
	local flags=()
	if [ "$package" = internal/sim/search ]; then flags=(-base=1 -seeds="$3"); fi
	export GOSSIPTEST_BASE=1 GOSSIPTEST_RUNS=$3 GRAPEVINE_{MODEL,HISTORIES,POWER_LOSSES,PLANS}=$3,1
	export GOGC=400 GOSSIPTEST_SHRINK=0 GOSSIPTEST_SAVE=0 GRAPEVINE_MODEL_SHRINK=0 GRAPEVINE_PLANT=$1
	cd "$dir" && ./test -test.cpu=1 -test.failfast -test.run="$2" "${flags[@]}" >"$dir/log" 2>&1
)
