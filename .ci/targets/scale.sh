# Large clusters, large amounts of data and long periods, mostly in virtual time.
parts=(figures figures_large figures_joins figures_faults limits stores tables deletions year past_runs long_uptime events_day ratelimit lines bottlenecks)
for_release=([bottlenecks]=50)

# These parts check that the protocol meets its targets: with up to 100 nodes, with up to 10,000, when 1,000 nodes start or
# join, and with losses, churn and partitions among 1,000 nodes.
figures() { .ci/figures settled_10 settled_100 first_100 cold_100 loss_10 loss_100 crash_10 crash_100 partition_100 clocks_20 labels_99; }
figures_large() { .ci/figures load_300 zones_999 placed_1000 settled_1000 large_10000; }
figures_joins() { .ci/figures first_1000 cold_1000 join_1000; }
figures_faults() { .ci/figures partition_10 loss_1000 datagrams_1000 churn_1000 partition_1000; }

# limits checks that full cores lose no acknowledged write. The parts "lines" and "tables" do that for whole nodes.
limits() { full_size ByteLimitLosesNoWrite ./gossiptest/sim; }

# stores checks the size of a directory under steady loads, and the memory of a node whose store fails or stalls.
stores() { full_size 'PeakSizeOfDirectory|MemoryOfShortLivedKeys' ./internal/acceptance/persisttest; }

# tables runs every row of the tables of starts, stops and persistence, of which the complete tests take a sample. It skips the tests
# of the part "stores", and those of real processes, which have the same size in the complete tests.
tables() {
	GRAPEVINE_FULL=1 GOGC=400 go test -count=1 -cpu=1 -timeout=4h \
		-skip='^Test(PeakSizeOfDirectory|MemoryOfShortLivedKeys|KilledProcesses|KeptInfosSurviveAllProcesses)$' \
		./internal/acceptance/{defaults,lives,lifecycle,mistake,presence,persist,durability,frozen}test
}

# deletions checks that no deleted key comes back in any scenario, nor after millions of deletions during an absence.
deletions() { GOGC=400 full_size '.*' -skip='^Test(Year|Absences)$' ./internal/acceptance/deletiontest; }

# year checks that a year of daily deploys leaves no exposed tombstones.
year() { GOGC=400 full_size Year ./internal/acceptance/deletiontest; }

# past_runs checks that pods that have gone leave nothing behind.
past_runs() {
	full_size TopicContinuesAfterAPause ./gossip/events
	full_size ChurnLeavesNothingBehind ./internal/acceptance/memorytest
}

long_uptime() { full_size UptimeDoesNotGrowMemory ./internal/acceptance/memorytest; }

events_day() { full_size Day ./gossip/events; }

# ratelimit checks the accuracy of the rate limiter over long periods.
ratelimit() { full_size '.*' ./gossip/ratelimit; }

# lines runs slow networks, full nodes and past runs at their full rates and amounts of data.
lines() { full_size '.*' ./internal/acceptance/networktest; }

# bottlenecks checks the recovery of a cluster behind a narrow link or broker.
bottlenecks() {
	export GOGC=400 GOSSIPTEST_BASE=$seed GOSSIPTEST_CHECK=none
	GOSSIPTEST_RUNS=$(portion 2) full_size '.*' -cpu=1 ./internal/acceptance/bottlenecktest | grep -v '^=== '
}
