// Package conformance checks that a plugin satisfies the contract of the interface it implements. Call the
// matching suite from a test of your implementation:
//
//   - [TestTransport] for a [transport.Transport] and its links
//   - [TestStore] for a [storage.Store]
//   - [TestResolver] for a [resolver.Resolver]
//   - [TestClock] for a [clock.Clock] and its timers
//
// The doc comment of each interface states its rules, and this package describes only how they are checked.
//
// Each suite takes a harness, a struct of functions that create instances of your plugin. Most fields are
// optional. Each case runs as a subtest and checks one rule, which its failure quotes from the documentation of the
// interface. A case that needs an unset field, or an optional interface that the plugin does not implement, is skipped
// with the reason. Run the suites both with and without -race, and once with -v to read the list with which they end.
//
// The last case, "capabilities", logs which optional interfaces the plugin has, and what each missing one costs. To test a
// wrapper, also set the harness's Wrap. That case then wraps plugins that have every optional interface and rare error.
//
// [BenchmarkTransport], [BenchmarkStore], [BenchmarkResolver] and [BenchmarkClock] measure a plugin.
//
// # Failures
//
// The cases run from the most basic promise to the most demanding. After a failure the suite skips the rest, because they
// would blame the same fault on other rules. If Accept has failed on a transport that the case has not closed, every case
// reports that error first.
//
// A suite that passes ends with a list of what it has not checked with this harness. The gaps that can hide a serious fault come
// first, each with its harm and its remedy. The other gaps follow, and then what the suite cannot verify, such as rotating
// credentials, as "possibly not checked". One last line names the cases that do not apply to the plugin.
//
// After that list comes advice, if there is any: findings that do not fail the suite, such as a resolver without backoff, a
// connection pool without keepalives, or a call that is still waiting half a second after its context was canceled. A rule that
// a contract states with "should" leads at most to advice, with two exceptions. One is a transport's keepalives; see [Proxy]. The other
// is a resolver's credentials, if the harness's Changing rotates them. The Run method of a case does not return advice.
//
// A case hangs if no call to the plugin returns for 15 seconds, or for half of the harness's Timeout if that is set and has
// expired. The report shows the calls that did not return and their stacks. Set GOTRACEBACK=all in
// the environment to see the stacks of all of the plugin's goroutines. If the test's cleanup hangs too, for example
// in Close, go test never prints the failure, so a summary is also written to standard error immediately. A case whose calls
// are still returning at its Timeout is reported as too slow.
//
// To tell a plugin's goroutines from the others in the process, the suites give them a profiler label (see
// [runtime/pprof.Do]) and add tracebacklabels=1 to the GODEBUG environment variable. If a plugin replaces the
// labels of a goroutine, the suites do not see that goroutine.
//
// # Rules without a case
//
// No harness lets the suites check the following rules, and the list at the end of a suite does not name them. Test them yourself:
//
//   - For a store, that the result of a failed write is durable once Get or List has returned it, and that nothing is kept for a
//     deleted key.
//   - For a transport, the rules of [transport.Refuser] and [transport.PlaintextAllower]. The suite checks only that a wrapper
//     passes these interfaces on.
//   - For a resolver, that it lists instances that are not ready.
//
// # Time, sockets and the process
//
// The case "over-time" keeps the plugin for the harness's Soak, 33 seconds by default, and mostly sleeps. Large workloads stop
// after a few seconds, so a slow plugin gets less of them. With -short, the suites leave out these cases and say so.
//
// On Unix, if a transport's address names a socket of the test process, the suite also connects raw clients to that socket,
// and dials the transport through a proxy on loopback. Its raw clients connect to no other address. So let a transport listen on
// loopback if it can.
//
// While no other test is running, the suites also measure the memory and file descriptors of the process, deny it new
// descriptors for a moment, and break the TCP connections between a plugin and a server in the same process. On Linux, reads
// of the files that a store has open in its directory also fail for a moment. So a suite checks less in a test that calls
// t.Parallel.
//
// # Plugins with a server
//
// If the harness connects its plugin through [Proxy], these cases disturb the traffic to the server:
//
//   - dead-connection freezes the open connections, and lets new ones through. A transport fails unless it opens a link within 30
//     seconds, or more with a Timeout of over a minute. A store or a resolver that takes longer gets advice. The case is one of the long ones.
//   - lost-connection resets a connection instead of delivering the server's response, also in the middle of a response to a store's
//     Get or List. For a resolver, this case and cut-off break all connections, and change the source meanwhile.
//
// The case "separate" writes and deletes the same keys in two stores. Without Proxy, the second store comes from Flaky.
//
// # Failures of a backend
//
// The suites for stores and resolvers make calls fail in three ways: with the harness's Flaky, by restricting the process, and
// by canceling a context at each point at which the plugin consults it. They accept an error or a correct answer, both during the
// failure and while the plugin recovers. They repeat a call that fails, for half of the harness's Timeout, but not one that gives a
// wrong answer. Like a node, they call Watch again after each error; it has the harness's Lag to resume. Afterward they read
// everything that a store has acknowledged, also after a restart.
//
// The cases "waiting" and "blocked" cancel the calls of a store that block. The store fails if a method keeps waiting for another second,
// three times in a row, as it does in SQLite's busy timeout. That second is extended if the process gets no CPU time, and in "blocked"
// also if the store's writes are slow.
//
// Without -short and -race, an outage also ends within a call if the plugin retries, so that the retry succeeds. If a lookup
// then omits addresses, the suite only gives advice, because one of several sources may already have given up. Without -short,
// the resolver suite also counts the HTTP requests and dials that Resolve and Watch make with their contexts during an outage.
//
// # Workloads of a transport
//
// [TestTransport] sends frames of 0 to 65,536 bytes, and larger ones that Send may reject. It keeps 1,000 links open between two
// transports (see TransportHarness.Links), and opens and closes 1,100 in turn. One link carries 70,000 frames, and 130 MiB in each
// direction. The case "over-time" has idle, busy and one-way links, slow readers, a pausing network, 300 idle clients and a
// cluster of real nodes. It also freezes the open connections, and gives advice if a new link does not work in time.
package conformance
