// Package gossipfake provides a fake for each plugin interface: [Transport] and [Link], [Resolver], [Clock] and
// [Timer], and [Store]. Each fake is a struct with one function field per method, so no mocking library is needed.
//
// A test sets the functions that it cares about and leaves the others nil:
//
//	s := &gossipfake.Store{PutFunc: func(context.Context, string, []byte) error { return errors.New("disk full") }}
//
// If a function is nil, the method calls the fake's Base field. This lets a test wrap a working implementation and
// fail or record a single method. A function may also call Base itself. If Base is nil too, the method has a
// default behavior that satisfies the interface's contract: a Store keeps its values in memory, a Resolver returns
// no addresses, a Transport has no peers, and a Link discards every frame.
//
// The zero value of each fake is ready to use. Do not modify a fake's fields while it is in use. To change its
// behavior during a test, have the function read a variable that is protected by a lock. A fake is safe for
// concurrent use if its functions are.
//
// To assert the order or number of calls, use gossiptest/gossipmock.
package gossipfake
