# Real processes that are killed, restarted, paused and flooded.
parts=(kills cluster_kills deploys presence bridge gateways memory_cap week)
for_release=([cluster_kills]=10 [bridge]=10)

kills() { full_size Kill ./storage/filestore; }

# cluster_kills kills and restarts all processes of a cluster 200 times.
cluster_kills() { GRAPEVINE_KILLS=$(portion 200),$seed full_size KilledProcesses ./internal/acceptance/persisttest; }

# deploys performs 50 rolling restarts under load.
deploys() { full_size '.*' -skip='^TestRoomsOnRealProcesses$' ./examples/service; }

# presence checks that 750 connections cause no false leave while processes restart, die and pause.
presence() { full_size RoomsOnRealProcesses ./examples/service; }

# bridge takes five processes from memberlist to Grapevine and back, and checks the member lists of mixed clusters under
# 300 random fault schedules for each pair of stages.
bridge() {
	GRAPEVINE_FULL=1 go -C examples/migrate test -count=1 -v .
	GOSSIPTEST_RUNS=$(portion 300) GOSSIPTEST_BASE=$seed go -C gossip/memberlist test -count=1 -v -timeout=1h -run='^TestChaos$' .
}

# gateways checks that 10,000 users of gossipd stay online through rolling restarts.
gateways() { (cd examples/gossipd && full_size GatewaysThroughRestarts .); }

# memory_cap floods gossipd with data, users, tenants, reads and connections.
memory_cap() { (cd examples/gossipd && full_size 'MemoryCap|MemoryCapWithIdleConnections|AllJobsFlooded' .); }

week() { .ci/week; }
