# The complete tests, and the example programs.
parts=(tests examples thirdparty from_redis)

# tests runs two commands concurrently, because many tests use only one CPU or mostly sleep.
tests() { together "go test -count=1 -timeout=1h ./..." "test_modules light -count=1 -timeout=1h"; }

# examples runs the programs that the README and the docs show, and the clients of gossipd.
examples() {
	together "example cluster -grpc -nodes 10 -for 20s -kill 2 -json" "example cluster -nodes 50 -for 30s -kill 5 -json"
	example simulate -nodes 40 -svg "$out/overlay.svg" -html "$out/play.html" -json
	get_clients
	go -C examples/gossipd test -count=1 -tags=clients -run='^TestClients' .
}

# thirdparty checks the test of Alertmanager, and the comparisons with other systems. It only builds and lints the tests of
# bbolt and etcd, which "make kit ONLY=databases" runs.
thirdparty() {
	local dir
	lint_module internal/thirdparty/databases
	get_redis
	for dir in internal/thirdparty/{silences,compare}; do
		lint_module "$dir"
		go -C "$dir" test -count=1 ./...
	done
}

# from_redis runs each row of docs/from-others.md on Grapevine and on a real Redis.
from_redis() {
	get_redis
	go -C internal/thirdparty/compare test -count=1 -v ./fromredis | tee "$out/from_redis"
	if grep -q -e '--- SKIP' "$out/from_redis"; then fail "a test was skipped"; fi
}
