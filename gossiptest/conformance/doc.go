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
// with the reason. Run the suites both with and without -race, and once with -v to read the list with which they end.
//
// The last case, "capabilities", logs which optional interfaces the plugin has, and what each missing one costs. To test a
// wrapper, also set the harness's Wrap. That case then wraps plugins that have every optional interface and rare error, and
// fails if the wrapper loses anything other than speed.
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
// a contract states with "should" only leads to advice, except as [Proxy] describes. The Run method of a case does not return advice.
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
// # Time, sockets and the process
//
// The case "over-time" keeps the plugin for the harness's Soak, 33 seconds by default, and mostly sleeps. Large workloads stop
// after a few seconds, so a slow plugin gets less of them. With -short, the suites leave out these cases and say so.
//
// On Unix, if a transport's address names a socket of the test process, the suite also connects raw clients to that socket,
// and dials the transport through a proxy on loopback. Its raw clients connect to no other address.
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
//   - dead-connection freezes the open connections, and lets new ones through. A transport must open a link within 30 seconds, or
//     more with a Timeout of over a minute. A store or a resolver that takes longer gets advice. The case is one of the long ones.
//   - lost-connection resets a connection instead of delivering the server's response. A store must give no wrong answer, and a link
//     must neither skip nor repeat a frame. For a resolver, this case and cut-off break all connections, and change the source meanwhile.
//
// The case "separate" checks that writes to one store leave another alone. Without Proxy, the second store comes from Flaky.
//
// # Failures of a backend
//
// The suites for stores and resolvers make calls fail in three ways: with the harness's Flaky, by restricting the process, and
// by canceling a context at each point at which the plugin consults it. During a failure, a call may return an error or a
// correct answer from a cache, but no empty or partial result, and neither ErrNotFound nor ErrDamaged for a value that exists.
// The same holds while the plugin recovers: the suites repeat a call that fails, for half of the harness's Timeout, but not
// one that gives a wrong answer. Like a node, they call Watch again after each error; it has the harness's Lag to resume.
// Afterward a store must still have everything that it has acknowledged, also after a restart.
//
// Without -short and -race, an outage also ends within a call if the plugin retries, so that the retry succeeds. If a lookup
// then omits addresses, the suite only gives advice, because one of several sources may already have given up. Without -short,
// the resolver suite also counts the HTTP requests and dials that Resolve and Watch make with their contexts during an outage.
//
// # The rules for a transport
//
// Each rule is a case of [TestTransport]. An error may wrap the one that a rule names.
//
//   - frames: Frames of 0 to 65,536 bytes arrive intact, once and in order, in both directions concurrently.
//   - shared-frame: A link modifies neither a frame nor its spare capacity, because several links send the same slice.
//   - reused-frame: A Copier retains no part of a frame after Send returns nil.
//   - batch: A Batcher's SendBatch acts like a Send of each frame, up to the first error, and does not retain the outer
//     slice.
//   - held-frame: A received frame stays valid until the next Recv, even after Send or Close.
//   - frame-limit: Send rejects an oversized frame with ErrFrameTooLarge, not ErrClosed. It sends nothing, and the link
//     stays usable.
//   - said-limit: MaxFrame returns 0, or a size of at least 65,536 bytes that links carry in both directions.
//   - back-pressure: Send blocks before it has buffered 256 MiB, and continues when the peer receives.
//   - slow-link: A stalled link delays no other link and no Dial.
//   - close-unblocks-recv: Closing either end makes a blocked Recv at both ends return ErrClosed, as do all later calls
//     of Recv and Send.
//   - close-unblocks-send: Closing either end makes a blocked Send return ErrClosed, even if neither end calls Recv.
//   - closed-link: After Close, that end's Send and Recv return ErrClosed and transfer nothing, even if frames are
//     queued.
//   - close-any-time: Peer and Close may be called repeatedly, and concurrently with any method. Close returns nil.
//   - addresses: Addr is unique, and neither zero nor a wildcard. Peer().Addr is neither zero nor the local address.
//     Neither changes on Close.
//   - names: Names begins with Peer().Identity, or both are empty. The names are known before the first frame, and
//     never change.
//   - dial-context: If its context is done, Dial returns ctx.Err(), not ErrClosed. The peer is left with no open link,
//     and keeps accepting.
//   - link-outlives-context: Canceling the context after Dial has returned does not affect the link.
//   - dial-silent: Dialing a silent peer blocks until the context is done (ctx.Err()) or the transport closes
//     (ErrClosed).
//   - dial-nobody: Dialing an unreachable or invalid address fails, but not with ErrClosed, and with ctx.Err() if that
//     ends the wait. The zero Addr fails without waiting for the context.
//   - closed-transport: A transport's Close returns nil, also in repeated and concurrent calls. Blocked and later calls
//     of Accept and Dial return ErrClosed.
//   - transport-close-ends-links: Closing a transport closes both ends of all its links, including those not yet
//     accepted, and no other links.
//   - many-links: Dial may be called concurrently. Two transports support any number of links (the suite opens 1,000),
//     which close independently.
//   - goroutines: After a transport's Close, no goroutine of the transport or its links is still blocked.
//   - sizes: Frames of any size and contents arrive without a later frame. Send rejects or delivers a large frame.
//   - duplex: A blocked Send delays neither Recv nor Peer.
//   - close-does-not-wait: Close returns although the peer does not receive.
//   - parallel-links: Busy links do not mix their frames.
//   - failed-dials: Blocked and failed dials delay no other link, and leave nothing behind.
//   - close-during-dials: Closing a transport ends the dials in progress, and the links that they return.
//   - backlog: A link that waits for Accept is either accepted or closed.
//   - sockets: After a transport's Close, its listener and connections are closed.
//   - split-writes: Handshakes and frames arrive when the network splits or joins writes.
//   - lost-connection: If a connection breaks within a frame, or the broker restarts, the link closes or resumes without a gap.
//   - redial: An address works again after a lost connection, failed dials, a restart of the peer or a long outage of the broker.
//   - silent-peer: Dial and Close do not wait for a peer that has vanished.
//   - dead-connection: If the connections to a broker die silently, the transport replaces them within 20 seconds. See [Proxy].
//   - strangers: Clients that are idle, send garbage or stop within their handshake delay no peer, and leave nothing behind.
//   - no-descriptors: Accept recovers after the process has run out of file descriptors.
//   - churn: 1,100 links that open and close in turn leave nothing behind, and the garbage collector can free them.
//   - volume: A link carries 70,000 frames, and 130 MiB in each direction.
//   - over-time: Idle, busy and one-way links stay open. Slow readers, a pausing network and 300 idle clients cause no
//     loss. A cluster of real nodes loses no link and no entry. If the open connections freeze, a new link should
//     work within 20 seconds.
//   - capabilities: The harness's Wrap loses no optional interface and no field of Peer, except Batcher and Copier.
package conformance
