// Package gossiptest provides tools for testing distributed applications in virtual time, whether or not they use
// a gossip node. docs/testing.md and docs/simulator.md introduce them with examples.
//
// # Simulating a cluster
//
// [Run] runs a test as a deterministic simulation, once for each of several seeds. Within a run, a [Cluster]
// starts your application, with its own goroutines, on several simulated hosts. [Sim.Chaos] and [Sim.Faults]
// crash, pause and partition the hosts. [Cluster.Converged], [Sim.Eventually] and [Sim.Always] assert what must
// hold. When a run fails, Run reports a minimal set of faults that causes the failure and the command that
// reproduces it.
//
// Each [Host] gives the application a network, a clock and storage. [Host.Config] configures a gossip node.
// A [Database] is one store for several hosts, whose calls can fail, stall or take effect late.
// [Host.Listen], [Host.Send] and [Host.Call] support other protocols, including unmodified HTTP, gRPC and TLS.
// A [Broker] carries the messages of nodes that use package msgtransport.
// [Sim.Do] names the test's operations so that a failure can list them, and a [History] also records their
// results for a linearizability checker.
//
// A [Deployment] starts processes at IP addresses and DNS names of your choice, to test a service with its own seeds.
//
// # Nodes in an ordinary test
//
// [StartNode] starts a grapevine.Node on an in-memory network, waits until it and the other nodes there can call
// each other, and closes it when the test ends. [NetworkHost] does the same for a service that starts its own node,
// and [NewNode] for a bare gossip node. [Start] runs an application that uses a node. [InfoOptions] lets go-cmp compare
// the entries (called infos in the API) of two nodes. There are two ways to avoid waiting in real time:
//
//   - Run the test in a [testing/synctest] bubble, with the default system clock. Time in a bubble jumps ahead
//     whenever all of its goroutines are blocked. This is the faster way. To let writes arrive, sleep or call WaitFor:
//     synctest.Wait alone does not deliver them, because a node paces its frames.
//   - Use a manual [Clock], or a Mock from github.com/benbjohnson/clock, and move it with [Advance], which returns
//     when the nodes and the application have reacted.
//
// # Warnings
//
// A simulation fails if a function passed to [Sim.At] never runs, or if none of its faults has an effect; see [Sim.AllowNoEffect].
// A test can still pass because one of its steps had no effect, such as a partition with all nodes on one side. This package
// warns about such steps when the test ends, and names the remedy. "go test ./..." hides the warnings of a test that
// passes, so read them with -v. See "Warnings" in docs/simulator.md for the remedies. A skipped test gets no warnings, and
// those about a network, a Weather or the clocks of nodes need a node that StartNode, NetworkHost, NewNode or Start runs.
//
// # Faults on real transports
//
// A [Weather] is a fault injector. [Wrap] applies its latency, loss and partitions to any transport, including
// one that uses real sockets.
//
// # Related packages
//
//   - [conformance] checks a transport, store, resolver or clock against its contract.
//   - [memnet] is the in-memory network that StartNode and NewNode use.
//   - [fault] describes faults as data.
//   - gossipfake and gossipmock provide fakes and mocks of the plugin interfaces, for errors that are hard to
//     provoke otherwise. gossipmock also mocks the node itself, and its views, counters and rate limiters.
//   - [sim] simulates the gossip protocol alone, without applications or goroutines, for clusters of thousands of
//     nodes. Its Swarm type is unrelated to [Sim], which is one run of your test.
//
// [NewNetwork] returns a network of package memnet.
package gossiptest

import "time"

// Interval is the gossip interval (gossip.Config.Interval) of the nodes that this package configures. It is short
// enough that little time has to pass in a test, and long enough for tests that run in real time over sockets.
const Interval = 10 * time.Millisecond
