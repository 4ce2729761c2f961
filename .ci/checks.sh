# The checks that .ci/full lists and runs. Each is a function, which runs in a subshell at the root of the repository.
# A check takes its random seeds from $seed, and calls "size" to choose between the amounts for a release and for a night.

# size prints $1 in the release check, and $2 otherwise.
size() { if [ "$tier" = release ]; then echo "$1"; else echo "$2"; fi; }

# portion prints GRAPEVINE_PERCENT percent of the amount $1 of a random search, and at least 1.
portion() { echo $((($1 * percent + 99) / 100)); }

# amount is like size, for the amount of a random search.
amount() { portion "$(size "$@")"; }

# full_size runs the tests that match $1 with the workloads that are too large for the complete tests. The other arguments
# are passed to go test.
full_size() { GRAPEVINE_FULL=1 go test -count=1 -v -timeout=2h -run="^Test($1)\$" "${@:2}"; }

# busy runs a command while busy loops saturate every CPU. The loops stop when $out/burn is removed, and so also when
# this script exits.
busy() {
	touch "$out/burn"
	local i loops=() status=0
	for i in $(seq "$(nproc)"); do
		while [ -e "$out/burn" ]; do for ((i = 0; i < 100000; i++)); do :; done; done &
		loops+=($!)
	done
	"$@" || status=$?
	rm "$out/burn"
	wait "${loops[@]}"
	return "$status"
}

# The repository and its modules

change() { .ci/run; }

# pins checks that the published nested modules require the current code. Go selects exactly the required commit unless a
# program asks for a later one, so users of these modules would get a library other than the one that is tested here.
pins() { .ci/pin -n -a; }

requirements() { .ci/modules; }

installs() { .ci/installs; }


workflows() {
	type actionlint shellcheck >/dev/null 2>&1 || conda actionlint shellcheck # actionlint checks each script with shellcheck
	actionlint
}

releases() {
	together .ci/released/run .ci/released/bridge
	.ci/released/run golden
	.ci/released/kit
}

# The tests

tests() {
	together "go test -count=1 -timeout=30m ./..." nested_tests # many tests use only one CPU or mostly sleep
}
nested_tests() {
	local dir status=0
	for dir in "${others[@]}" "${foreign[@]}"; do go -C "$dir" test -count=1 -timeout=30m ./... || status=1; done
	return "$status"
}

races() { race library -timeout=1h; }

races_kit() { race kit -timeout=1h; }

races_accept() { race acceptance -timeout=2h; }

races_nested() { race modules -timeout=1h; }

# check_module performs the checks of .ci/run on the module in directory $1.
check_module() {
	go build -modfile=tools.mod -o "$out/staticcheck" honnef.co/go/tools/cmd/staticcheck
	(cd "$1" && go mod tidy -diff && go vet -tags seeded ./... && "$out/staticcheck" ./... && go test -count=1 ./...)
}

# large_examples checks the modules whose dependencies take too long to compile for .ci/run.
large_examples() {
	check_module examples/silences
	get_redis
	check_module examples/compare
}

# from_redis runs each row of docs/guide/from-redis.md on Grapevine and on a real Redis.
from_redis() {
	get_redis
	go -C examples/compare test -count=1 -v ./fromredis | tee "$out/from_redis"
	if grep -q -e '--- SKIP' "$out/from_redis"; then fail "a test was skipped"; fi
}

# manifests checks the tools of the CI scripts, and validates the Kubernetes manifests with one of them.
manifests() {
	check_module .ci/tools
	go -C .ci/tools run ./kubernetes $(git grep -l '^ *apiVersion:' -- '*.yaml' '*.yml' '*.md' | sed "s|^|$PWD/|")
}

fuzzing() { fuzz "$(portion 60)s"; }

# platforms checks the limits on a 32-bit processor and shared keys with BoringCrypto, and compiles the library, without
# the test kit, for Plan 9. It requires linux/amd64.
platforms() {
	compiler
	GOARCH=386 go test -count=1 ./gossip/testdata/int32
	GOARCH=386 go test -C examples/gossipd -count=1 -run='^TestAddressSpace$' ./internal/config
	CGO_ENABLED=1 GOEXPERIMENT=boringcrypto go test -count=1 ./transport/testdata/fipsonly
	GOOS=plan9 go build . ./gossip ./transport/streamtransport
}

# advisories runs govulncheck on the library and on the published modules. GRAPEVINE_VULNDB overrides the URL of the
# vulnerability database.
advisories() {
	local db=${GRAPEVINE_VULNDB:-https://vuln.go.dev} dir
	command -v curl >/dev/null || debian curl
	curl -fsS --max-time 20 -o /dev/null "$db/index/db.json" || not_checked "the database at $db is unreachable"
	GOBIN=$out go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
	"$out/govulncheck" -db "$db" . ./gossip/... ./resolver/... ./storage/... ./transport/...
	for dir in gossip/metrics gossip/memberlist examples/gossipd; do "$out/govulncheck" -db "$db" -C "$dir" .; done
}

# newest runs the tests with the latest Go release and the latest version of every dependency. .ci/run tests the
# minimum versions of the dependencies.
newest() {
	git clone -q --shared . "$out/newest"
	(cd "$out/newest" && export GOTOOLCHAIN=$newest_go && go get -u -t ./... && go mod tidy && go test -timeout=30m ./...)
}

# oldest builds the code with the oldest Go release that go.mod allows. It runs the tests with Go 1.25.2, because earlier
# runtimes can hang in any test that uses testing/synctest (https://go.dev/issue/75134).
oldest() {
	GOTOOLCHAIN=go$(go list -m -f '{{.GoVersion}}') go build ./...
	GOTOOLCHAIN=go1.25.2 go test -timeout=30m ./...
}

# Random schedules and plans

histories() { GRAPEVINE_EXHAUSTIVE=1 GOGC=400 go test -count=1 -v -timeout=1h -run='^TestHistories$' ./internal/core; }

store_faults() {
	export GRAPEVINE_EXHAUSTIVE=1 GOGC=400
	go test -count=1 -v -timeout=1h -run='^TestStoreFaults$' ./internal/node/infodb
	.ci/released/stores -v
}

# overlaps runs two processes on one store: first the aimed cases at every call of the store, and then the search.
overlaps() {
	local status=0
	GRAPEVINE_FULL=1 .ci/released/overlaps -v -skip='^TestOverlaps$' | grep -Ev '^(=== | +--- PASS)' || status=1
	GRAPEVINE_OVERLAPS=$(portion 7000),$seed .ci/released/overlaps -v -run='^TestOverlaps$' || status=1
	return "$status"
}

schedules() {
	together "seeds $(amount 400 5000)" "seeds $(amount 300 5000) TestOutages"
	together "seeds $(amount 100 1000) TestIdlePeriods" "seeds $(amount 200 2000) TestCongestion" "meetings $(amount 50 1000)"
}

# model runs each test of modeltest in a process of its own, because a plan uses only one CPU.
model() {
	go test -c -o "$out/model" ./internal/acceptance/modeltest
	together "model_plans TestModel $(amount 600 2000)" "model_plans TestDeploys $(amount 300 2000)"
}
model_plans() { GOMAXPROCS=1 GRAPEVINE_MODEL=$2,$seed "$out/model" -test.v -test.timeout=2h -test.run="^$1\$"; }

# states calls every public method in every state of a node, and then random methods under the race detector.
states() {
	full_size EveryMethodInEveryState ./internal/acceptance/statetest | grep -Ev '^(=== |    --- PASS)'
	compiler
	CGO_ENABLED=1 GRAPEVINE_STATES=$(portion 300),$seed full_size RandomCalls -race ./internal/acceptance/statetest
}

chaos() {
	GOSSIPTEST_RUNS=$(portion 1000)
	export GOSSIPTEST_BASE=$seed GOSSIPTEST_RUNS
	go test -count=1 -v -timeout=1h -run='^TestChaos$' ./gossip/calls ./gossip/events
	GOSSIPTEST_RUNS=$(portion 200) go test -count=1 -v -timeout=1h -run='UnderFaults|OnlyTrueLeaves' ./gossip/presence
	go -C examples/downstream test -count=1 -v -run='^TestSilencesOutliveEverything$' ./silences
	GOSSIPTEST_RUNS=$(portion 200) go test -count=1 -v -timeout=1h -run='^TestFlagsUnderFaults$' ./examples/service
	GOSSIPTEST_RUNS=$(portion 300) go -C examples/cache test -count=1 -v -run='^TestChaos$' .
}

# ratelimit_plans compares the rate limiter with exact buckets on 600 random plans, in two processes.
ratelimit_plans() {
	go test -c -o "$out/ratelimit" ./gossip/ratelimit
	together "limiter_plans $seed" "limiter_plans $((seed + 1))"
}
limiter_plans() { GOMAXPROCS=1 GOSSIPTEST_BASE=$1 GOSSIPTEST_RUNS=$(portion 150) "$out/ratelimit" -test.timeout=1h -test.run='^TestPlans'; }

# bridge takes five processes from memberlist to Grapevine and back, and checks the member lists of mixed clusters under
# 300 random fault schedules for each pair of stages.
bridge() {
	GRAPEVINE_FULL=1 go -C examples/migrate test -count=1 -v .
	GOSSIPTEST_RUNS=$(portion 300) GOSSIPTEST_BASE=$seed go -C gossip/memberlist test -count=1 -v -timeout=1h -run='^TestChaos$' .
}

# bridge_plans compares the bridge with memberlist on 300 random plans. It also plays the plans that have found faults in the order
# of broadcasts, or in bursts. memberlist's own randomness has no seed, so such a fault shows only in some runs.
bridge_plans() {
	local plans
	for plans in 1,1798583484{101,140,171,292} 1,1798589163171 1,1798589361144 1,1798593274039 \
		1,1798601872{465,642} 1,1798602717221 1,1798643501176 1,1798660000278 "$(portion 300),$seed"; do
		GRAPEVINE_PLANS=$plans go -C gossip/memberlist test -count=1 -v -timeout=1h -run='^TestPlans$' ./internal/comparetest
	done
}

# Workloads at full size

# burst_busy writes 300,000 entries on one of 16 nodes while every CPU is busy.
burst_busy() {
	go test -c -o "$out/burst" ./internal/acceptance/grpctest
	(cd internal/acceptance/grpctest && GRAPEVINE_BURST=${GRAPEVINE_BURST:-300000} busy "$out/burst" -test.v -test.timeout=1h -test.run='^TestBurstBusyGRPC$')
}

limits() {
	full_size ByteLimitLosesNoWrite ./gossiptest/sim
	full_size OverfullCluster ./internal/acceptance/networktest
	full_size RestartsWithRandomLimits ./internal/acceptance/durabilitytest
}

past_runs() {
	full_size 'CostOfPastRuns|TombstoneBudgets' ./internal/acceptance/networktest
	full_size TopicContinuesAfterAPause ./gossip/events
	full_size ChurnLeavesNothingBehind ./internal/acceptance/memorytest
}

ratelimit() { full_size '.*' ./gossip/ratelimit; }

lines() { full_size '.*' ./internal/acceptance/networktest; }

long_uptime() { full_size UptimeDoesNotGrowMemory ./internal/acceptance/memorytest; }

events_day() { full_size Day ./gossip/events; }

years() { full_size EndedLivesAreForgotten ./gossiptest/sim; }

exhaustive() { GRAPEVINE_EXHAUSTIVE=1 go test -count=1 -v -timeout=1h -run='^TestTwoWritersExhaustive$' ./internal/core; }

# Real processes and programs

# examples runs the programs that the README and the docs show. The first two mostly sleep.
examples() {
	together "example cluster -grpc -nodes 10 -for 20s -kill 2 -json" "example cluster -nodes 50 -for 30s -kill 5 -json"
	example simulate -nodes 40 -svg "$out/overlay.svg" -html "$out/play.html" -json
	type python3 curl jq >/dev/null || debian python3 curl jq
	mkdir -p "$out/release8"
	git archive ab347ef0 | tar -x -C "$out/release8"
	go -C "$out/release8/examples/gossipd" build -o gossipd .
	go -C examples/gossipd test -count=1 -tags=clients -run='^TestClients' . \
		-released="$out/release8/examples/gossipd/gossipd" -released-clients="$out/release8/examples/gossipd/clients"
}

# gossipd_clients runs the Python client under gunicorn, uWSGI, eventlet and gevent, and mixes the current clients and daemon
# with those of releases 9 and 10. The versions of Debian 12 and conda-forge differ in what they patch, and in whether uWSGI
# enables threads by default. Unlike Debian's package uwsgi, its plugins start no service.
gossipd_clients() {
	need_root
	debian python3 curl jq iproute2 gunicorn python3-eventlet python3-gevent uwsgi-plugin-python3 uwsgi-plugin-gevent-python3
	local commit old
	for commit in 68522288 2e2fffae; do
		echo "--- $commit"
		old=$out/$commit/examples/gossipd
		mkdir -p "$out/$commit"
		git archive "$commit" | tar -x -C "$out/$commit"
		go -C "$old" build -o gossipd .
		client_tests MixedClients -released="$old/gossipd" -released-clients="$old/clients"
	done
	echo "--- Debian"
	client_tests 'Gunicorn|GreenThreads|UWSGI' -green-python=/usr/bin/python3 -uwsgi=uwsgi_python3
	echo "--- conda-forge"
	conda uwsgi eventlet gevent python=3.12 # uWSGI's build for 3.13 crashes with later patch releases of Python
	client_tests 'GreenThreads|UWSGI' -green-python=python3 -uwsgi=uwsgi
}
client_tests() { (cd examples/gossipd && isolated_test -v -tags=clients -run="^Test($1)\$" . "${@:2}"); }

# openapi lints the description of gossipd's API. The linter runs without a network, so that it cannot report its use.
openapi() {
	need_root
	command -v npm >/dev/null || conda nodejs
	npm install --silent --ignore-scripts --no-audit --prefix "$out/redocly" @redocly/cli@2.83.0
	REDOCLY_TELEMETRY=off unshare --net "$out/redocly/node_modules/.bin/redocly" lint --format=stylish examples/gossipd/openapi.yaml
}

alerts() {
	get_prometheus
	"$promtool" check rules gossip/metrics/alerts.yml
	"$promtool" test rules gossip/metrics/alerts_test.yml
	GRAPEVINE_SCRAPE=$out/scrape go -C gossip/metrics test -count=1 -run='^TestScrape$' .
	"$promtool" check metrics <"$out/scrape"
}

# page leaves its screenshots in .ci/out/page. It uses npm to fetch the accessibility checker.
page() {
	command -v chromium >/dev/null || debian chromium chromium-sandbox fonts-dejavu-core
	command -v npm >/dev/null || debian npm
	go -C .ci/tools run ./page -nodes "$(size 7 200)"
}

# centrifuge checks the module of the chat. It then tests 300 clients through restarts and kills, also on centrifuge's Redis
# engine, and the page in Chromium. It leaves its screenshots in .ci/out/page.
centrifuge() {
	check_module examples/centrifuge
	get_redis
	(cd examples/centrifuge && full_size Churn .)
	get_browser
	go -C .ci/tools run ./page -chat
}

# nats checks examples/nats, and runs a copy of its directory with the commit of Grapevine that it requires. With
# GRAPEVINE_FULL, a test that finds no redis-server fails instead of being skipped.
nats() {
	get_redis
	compiler
	go build -modfile=tools.mod -o "$out/staticcheck" honnef.co/go/tools/cmd/staticcheck
	.ci/published go -C examples/nats mod tidy -diff
	(cd examples/nats && go vet . && "$out/staticcheck" . && go run .)
	cp -R examples/nats "$out/nats"
	.ci/published env -u GOWORK go -C "$out/nats" run . # GOWORK=off would hide a go.work that breaks the copy
	GRAPEVINE_FULL=1 go -C examples/nats test -count=1 -v -timeout=30m .
	GRAPEVINE_FULL=1 CGO_ENABLED=1 go -C examples/nats test -count=1 -v -timeout=30m -race -short="$(size true false)" .
}

# plugins checks examples/plugins as nats does. The program needs a broker, so the copy of the directory runs it through
# TestProgram, which starts the servers.
plugins() {
	get_mosquitto
	get_redis
	get_postgres
	compiler
	export GRAPEVINE_FULL=1
	go build -modfile=tools.mod -o "$out/staticcheck" honnef.co/go/tools/cmd/staticcheck
	.ci/published go -C examples/plugins mod tidy -diff
	(cd examples/plugins && go vet . && "$out/staticcheck" .)
	cp -R examples/plugins "$out/plugins"
	.ci/published env -u GOWORK go -C "$out/plugins" test -count=1 -run='^TestProgram$' .

	# Copies of release 12's plugins must form one cluster with the current ones. An overlay adds them under other names.
	local file release12=cfbe691c overlay=() names='MQTT|Redis|Postgres|(Open)?PostgresStore|postgresTimeout|[a-z]+Conn|[a-z][A-Za-z]+SQL'
	git cat-file -e "$release12^{commit}" || fail "the clone lacks release 12: run git fetch --unshallow"
	for file in mqtt redis postgres pgstore; do
		git show "$release12:examples/plugins/$file.go" | perl -pe "s/\b($names)\b/\$1Old/g" >"$out/old_$file.go"
		overlay+=("\"old_${file}_test.go\": \"$out/old_$file.go\"")
	done
	(IFS=, && echo "{\"Replace\": {${overlay[*]}}}") >"$out/overlay.json"
	go -C examples/plugins test -count=1 -v -timeout=10m -vet=off -tags=release12 -overlay="$out/overlay.json" -run='^TestRelease12' .

	go -C examples/plugins test -count=1 -v -timeout=45m .
	CGO_ENABLED=1 go -C examples/plugins test -count=1 -v -timeout=45m -race -short .
}

hosts() {
	need_root
	.ci/hosts -test.run="$(size '^TestHosts$' '^Test(Hosts|Silent|IdleFailures)$')"
}

slow() {
	need_root
	.ci/slow
}

bottlenecks() { GRAPEVINE_FULL=$(size 0 1) .ci/released/bottlenecks -v | grep -v '^=== '; }

# Release 11 has no msgtransport.
discovery() { GRAPEVINE_FULL=1 LINKED_RELEASES=12 .ci/released/linked internal/acceptance/discoverytest -v | grep -v '^=== '; }

narrow() {
	need_root
	.ci/narrow
}

# wide compares the throughput of the transports with plain TCP at round-trip times of 40 and 150 ms, and checks that
# they buffer a bounded amount of data for a stalled peer.
wide() {
	need_root
	go build -o "$out/wide" ./.ci/wide
	unshare --net "$out/wide"
	unshare --net "$out/wide" -rtt=150ms
}

grpc() { full_size 'NodesJoinByOneDNSName|StrangersAtPort' ./internal/acceptance/grpctest; }

proxies() { .ci/proxies; }

proxy_limits() {
	get_proxies
	command -v traefik >/dev/null || conda traefik
	(cd examples/gossipd && full_size '.*BehindProxies|TenantFlood|HeaderFlood' .)
}

decisions() { get_redis; (cd examples/gossipd && full_size CostOfDecisions .); }

kills() { full_size Kill ./storage/filestore; }

# cluster_kills kills and restarts all processes of a cluster 200 times.
cluster_kills() { GRAPEVINE_KILLS=$(portion 200),$seed full_size KilledProcesses ./internal/acceptance/persisttest; }

deploys() { full_size '.*' -skip='^Test(RoomsOnRealProcesses|RoomsBesideRelease8|FlagsThroughUpgrades)$' ./examples/service; }

presence() { full_size RoomsOnRealProcesses ./examples/service; }

presence_mixed() { beside_services RoomsBesideRelease8 8; }

flag_upgrades() { beside_services FlagsThroughUpgrades 7 8; }

# beside_services builds examples/service of the releases from $2 on, and runs the test $1, which starts them.
beside_services() {
	local release commit commits
	. .ci/released/commits.sh
	for release in "${@:2}"; do
		commit=${commits[release - 1]}
		git cat-file -e "$commit^{commit}" 2>"$out/errors" ||
			fail "release commit $commit is missing from this clone: fetch the full history with git fetch --unshallow"
		mkdir -p "$out/services/$commit"
		git archive "$commit" | tar -x -C "$out/services/$commit"
		go -C "$out/services/$commit" build -o "$out/services/service$release" ./examples/service
	done
	GRAPEVINE_SERVICES=$out/services full_size "$1" ./examples/service
}

kubernetes() {
	need_root
	.ci/kubernetes
}

memory_cap() { (cd examples/gossipd && full_size 'MemoryCap|MemoryCapWithIdleConnections|AllJobsFlooded' .); }

gateways() { (cd examples/gossipd && full_size GatewaysThroughRestarts .); }

week() { .ci/week; }

# The test kit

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

# with_overlay runs the function $1 with each Go release that the runtime overlay supports. The other arguments are flags
# for gossiptest/locks. The go command refuses overlays for a toolchain in the module cache, so each one is copied.
with_overlay() {
	local release root overlay
	need_root
	command -v ip >/dev/null || debian iproute2
	for release in $previous_go $newest_go; do
		echo "--- $release"
		root=$(GOTOOLCHAIN=$release go env GOROOT)
		if [ ! -d "$out/$release" ]; then
			cp -RL "$root" "$out/$release"
			chmod -R u+w "$out/$release"
		fi
		(
			export GOROOT=$out/$release PATH=$out/$release/bin:$PATH GOTOOLCHAIN=local
			overlay=$(go run ./gossiptest/locks -dir "$out/overlay-$release" "${@:2}")
			GOFLAGS="$(go env GOFLAGS) -overlay=$overlay" "$1"
		)
	done
}

# isolated_test runs go test with each test binary in a network namespace that has only loopback, so that a socket
# which the runtime overlay misses cannot reach another machine. It requires root and Linux.
isolated_test() { go test -count=1 -timeout=30m -exec "unshare --net sh -c 'ip link set lo up && exec \"\$@\"' sh" "$@"; }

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
	(cd examples/compare && "${test[@]}" -run='^TestOneTrace$' ./seeded)
}

# databases tests bbolt and etcd under crashes and power loss, on 100 seeds. etcd takes too long to compile for .ci/run.
databases() {
	go build -modfile=tools.mod -o "$out/staticcheck" honnef.co/go/tools/cmd/staticcheck
	(cd examples/databases && go mod tidy -diff && go vet . && "$out/staticcheck" .)
	with_overlay databases_tests -seeded
}
databases_tests() { (cd examples/databases && GOSSIPTEST_RUNS=100 isolated_test -v .); }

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

# Measurements

# benchmarks writes its results to .ci/out/bench.txt. To compare them with the results of another commit, run
#	go tool -modfile=tools.mod benchstat old.txt .ci/out/bench.txt
benchmarks() {
	go test -run='^$' -bench=. -benchmem -count=10 -timeout=2h ./... | tee .ci/out/bench.txt
	go tool -modfile=tools.mod benchstat .ci/out/bench.txt
}

# detection compares the time to detect a failure, and the false failures, with those of memberlist. It rewrites the chart
# in docs/benchmarks.md.
detection() { previous_go= with_overlay detection_test -seeded; }
detection_test() { (cd examples/compare && isolated_test -v -tags seeded -run='^TestDetection$' ./seeded -chart="$PWD/../../docs/detection.svg"); }

survivors() { full_size 'LoneSurvivorDropsTheDead|NeighborsFailTogether|CostOfHealing' ./gossiptest/sim; }

quiet_1000() { full_size QuietTrafficWithRefreshes ./gossiptest/sim; }

hubs_200() { full_size DialOnlyNodesOutliveHubRestart ./gossiptest/sim; }

bridge_memory() { (cd gossip/memberlist && full_size Memory ./internal/comparetest); }
