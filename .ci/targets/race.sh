# The complete tests under the race detector, and other tests of concurrency.
parts=(library kit acceptance nested states burst_busy)
for_release=([library]=10 [kit]=10 [acceptance]=10 [nested]=10 [states]=10)

library() { compiler; race $(short) -timeout=1h $(library_packages); }

# kit covers the test kit and the examples of the root module. Of the simulator's tests, it runs only those that start goroutines.
kit() {
	compiler
	together "race $(short) -timeout=1h $(go list ./... | grep -E "$kit_packages" | grep -Ev "$sequential_packages")" \
		"race $(short) -timeout=1h -run=Production|Seeds|Traces|^TestOutages\$|^TestOverload\$ ./gossiptest/sim ./internal/sim/search"
}

acceptance() { compiler; race $(short) -timeout=2h ./internal/acceptance/...; }

# nested covers the nested modules. The examples among them simulate ten seeds instead of hundreds.
nested() { compiler; together nested_libraries nested_examples; }
nested_libraries() { race_modules $(.ci/modules race | grep -v '^examples/'); }
nested_examples() { GOSSIPTEST_RUNS=10 race_modules $(.ci/modules race | grep '^examples/'); }
race_modules() {
	local dir status=0
	for dir; do (cd "$dir" && race $(short) -timeout=1h ./...) || status=1; done
	return "$status"
}

# states calls every public method in every state of a node, and then random methods under the race detector.
states() {
	full_size EveryMethodInEveryState ./internal/acceptance/statetest | grep -Ev '^(=== |    --- PASS)'
	compiler
	CGO_ENABLED=1 GRAPEVINE_STATES=$(portion 300),$seed full_size RandomCalls -race ./internal/acceptance/statetest
}

# burst_busy writes 300,000 entries on one of 16 nodes while every CPU is busy.
burst_busy() {
	go test -c -o "$out/burst" ./internal/acceptance/grpctest
	cd internal/acceptance/grpctest
	GRAPEVINE_BURST=${GRAPEVINE_BURST:-300000} busy "$out/burst" -test.v -test.timeout=1h -test.run='^TestBurstBusyGRPC$'
}
