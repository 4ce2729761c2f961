// Package gossipmock provides github.com/golang/mock mocks of a node and of its plugins.
//
// To test a service without a node, give it a [MockReader], [MockWriter] or [MockInfoWatcher], or a [MockReplica],
// which is all three. [MockMemberLister] and [MockMemberWatcher] stand in for the member list; construct their
// members with a literal and Member.WithMeta.
// [MockCallClient], [MockQuerier] and [MockCallServer] stand in for a node in calls and queries, and [MockPublisher]
// and [MockSubscriber] in events. To return an iterator from a mock, use slices.Values or maps.All. events.MakeEvent
// and events.MakeGap create the values for a MockSubscriber.
//
// The mocks of the plugin interfaces are [MockTransport] and [MockLink], [MockResolver], [MockClock] and
// [MockTimer], and [MockStore].
//
// Use a mock when a test specifies exactly which calls are made and what they return, for example to check how your
// code handles a Store that fails once, a Resolver that returns no addresses, or a Timer that must be stopped.
// Avoid mocks when the order of calls is not guaranteed: a mock of a Link or a Clock fits only one version of its
// caller, whereas gossiptest/memnet and the manual clock in gossiptest work with any correct program.
//
// # Calls from other goroutines
//
// A node calls its plugins from its own goroutines. An unexpected call there cannot stop the test, and code that
// waits for that goroutine may hang forever. [NewController] makes sure that the unexpected call is reported and
// that the test finishes, if necessary by exiting the process.
//
// Use AnyTimes when the number of calls does not matter. Before the test returns, wait for the expected calls, for
// example on a channel that a DoAndReturn function closes.
//
// # Matchers
//
// [Info] matches an entry (called an info in the API), and [Frame] matches a frame that carries one. They work with
// the mocks in this package and with mocks that mockgen generates for your own interfaces. The matchers for single
// properties, such as [Key] and [Value], also match plain keys and values.
package gossipmock

//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../transport/transport.go -destination=transport.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../resolver/resolver.go -destination=resolver.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../clock/clock.go -destination=clock.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../storage/storage.go -destination=storage.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/interfaces.go -destination=gossip.go -package=gossipmock -mock_names=Watcher=MockInfoWatcher
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/members/interfaces.go -destination=members.go -package=gossipmock -mock_names=Lister=MockMemberLister,Watcher=MockMemberWatcher
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/calls/interfaces.go -destination=calls.go -package=gossipmock -mock_names=Client=MockCallClient,Server=MockCallServer
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/events/topic.go -destination=events.go -package=gossipmock
