// Package gossipmock provides github.com/golang/mock mocks of a node and of its plugins.
//
// To test a service without a node, give it a [MockNode], which has every method of a *grapevine.Node that is not
// deprecated. It therefore implements all the small interfaces, such as gossip.Reader, calls.Querier and
// events.Publisher, and any interface that you compose from them or from the node's other methods.
//
// [MockView], [MockCounter], [MockLimiter] and [MockMemberView] likewise have the methods of a *gossip.View, a
// *counter.Counter, a *ratelimit.Limiter and a *members.View. The library exports no interfaces for these types,
// because later releases may add methods. Declare an interface with the methods that your service calls:
//
//	type limiter interface{ Allow(tenant string) bool }
//
// To return an iterator from a mock, use slices.Values or maps.All. Construct members with a literal and
// Member.WithMeta, and events with events.MakeEvent and events.MakeGap. To test a handler, get it from the call of
// Handle with DoAndReturn.
//
// Codecs run outside the node, so a mock sees encoded bytes. Key.Read calls its GetInfo, ReadFamily calls Infos, Follow calls
// Watch, and Method.Query calls Members and then Call. Code that takes the concrete types needs a real node, which
// gossiptest.StartNode runs in memory. That includes Key.WaitFor, Key.SetAll, ReadyHandler, OperatorHandler and grpcresolver.New.
// Only a real node can supply an events.Position.
//
// [MockRoster] has the methods of a *presence.Roster. Let its Enter return the result of presence.MakeSession, whose
// functions see the calls of Update and Leave.
//
// Each small interface also has a mock of its own: [MockReader], [MockWriter], [MockAnnouncer], [MockInfoWatcher] and
// [MockReplica] for entries, [MockMemberLister] and [MockMemberWatcher] for members, [MockCallClient], [MockQuerier] and
// [MockCallServer] for calls, and [MockPublisher] and [MockSubscriber] for events.
//
// The mocks of the plugin interfaces are [MockTransport] and [MockLink], [MockResolver], [MockClock] and
// [MockTimer], and [MockStore]. The example "Plugins" runs a node on mocked plugins, and shows the calls that a node makes.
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
//
// With go.uber.org/mock, the matchers of either module work in the mocks of the other, but the mocks in this package need a
// controller from [NewController], and gomock.InOrder from github.com/golang/mock.
package gossipmock

//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../transport/transport.go -destination=transport.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../resolver/resolver.go -destination=resolver.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../clock/clock.go -destination=clock.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../storage/storage.go -destination=storage.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/interfaces.go -destination=gossip.go -package=gossipmock -mock_names=Watcher=MockInfoWatcher
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/members/interfaces.go -destination=members.go -package=gossipmock -mock_names=Lister=MockMemberLister,Watcher=MockMemberWatcher
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/calls/interfaces.go -destination=calls.go -package=gossipmock -mock_names=Client=MockCallClient,Server=MockCallServer
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../gossip/events/topic.go -destination=events.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../internal/testutil/mocked/mocked.go -destination=node.go -package=gossipmock
//go:generate go tool -modfile=../../tools.mod mockgen -write_package_comment=false -source=../../internal/testutil/mocked/presence.go -destination=presence.go -package=gossipmock
