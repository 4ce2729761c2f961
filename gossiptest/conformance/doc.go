// Package conformance checks that a plugin satisfies the contract of the interface it implements. Call the
// matching suite from a test of your implementation:
//
//   - [TestTransport] for a [transport.Transport] and its links
//   - [TestStore] for a [storage.Store]
//   - [TestResolver] for a [resolver.Resolver]
//   - [TestClock] for a [clock.Clock] and its timers
//
// Each suite takes a harness, a struct of functions that create instances of your plugin. Most fields are
// optional. Each case runs as a subtest and checks one rule, which its failure quotes from the documentation of the
// interface. A case that needs an unset field, or an optional interface that the plugin does not implement, is skipped
// with the reason. Run the suites with -race, and once with -v to see what they have skipped.
//
// The last case, "capabilities", logs which optional interfaces the plugin has, and what each missing one costs. To test a
// wrapper, also set the harness's Wrap. That case then wraps plugins that have every optional interface and rare error, and
// fails if the wrapper loses anything other than speed.
//
// [BenchmarkTransport], [BenchmarkStore], [BenchmarkResolver] and [BenchmarkClock] measure a plugin.
//
// # Hangs
//
// A case is abandoned after the harness's Timeout. If calls to the plugin were still returning in the second half
// of that time, the case is reported as too slow. Otherwise it is reported as hung, with the calls that did not
// return and their stacks, and the remaining cases of the suite get only a few seconds each. Set GOTRACEBACK=all in
// the environment to see the stacks of all of the plugin's goroutines. If the test's cleanup hangs too, for example
// in Close, go test never prints the failure, so a summary is also written to standard error immediately.
//
// To tell a plugin's goroutines from the others in the process, the suites give them a profiler label (see
// [runtime/pprof.Do]) and add tracebacklabels=1 to the GODEBUG environment variable. If a plugin replaces the
// labels of a goroutine, the suites do not see that goroutine.
package conformance
