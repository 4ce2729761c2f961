package statetest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	prefix    = "k:"         // the nodes persist the entries with this prefix
	commonKey = prefix + "x" // also serves as a method name, a room, a tenant and any other string
	topicName = "topic"
)

// A method names a method of one of the receivers of a subject.
type method struct{ receiver, name string }

func (m method) String() string { return m.receiver + "." + m.name }

// A subject is a node with one value of each public type that works on a node. It is safe for concurrent use.
type subject struct {
	node      *grapevine.Node
	peer      string // the name and the address of another node
	counter   *counter.Counter
	receivers map[string]any // never changes

	session atomic.Pointer[presence.Session[string]] // the latest result of Roster.Enter
	writes  atomic.Int64                             // makes each written value distinct
}

// newSubject must be called from the node's Config.Setup.
func newSubject(n *grapevine.Node, peer string) (*subject, error) {
	g := n.Gossip
	codec := gossip.JSON[string]()
	family := gossip.NewKey("k", codec, nil)
	view, viewErr := family.View(g, nil)
	memberView, membersErr := members.New(g, nil)
	hits, counterErr := counter.New(g, "hits")
	roster, rosterErr := presence.New(g, "rooms", codec, nil)
	limiter, limiterErr := ratelimit.New(g, "api", 10, time.Second)

	s := &subject{node: n, peer: peer, counter: hits}
	s.session.Store(new(presence.Session[string]))
	s.receivers = map[string]any{
		"Node":     n,
		"Gossip":   g,
		"Key":      family.For("x"),
		"View":     view,
		"Endpoint": calls.For(g),
		"Method":   calls.NewMethod(commonKey, codec, codec, nil),
		"Bus":      events.For(g),
		"Topic":    events.NewTopic(topicName, codec, nil),
		"Members":  memberView,
		"Counter":  hits,
		"Roster":   roster,
		"Session":  s.session.Load(),
		"Limiter":  limiter,
		"New":      constructors{},
	}
	return s, errors.Join(viewErr, membersErr, counterErr, rosterErr, limiterErr)
}

// constructors has a method for each function that extends a node, because reflection cannot list functions.
type constructors struct{}

func (constructors) Endpoint(g *gossip.Gossip) *calls.Endpoint { return calls.For(g) }

func (constructors) Bus(g *gossip.Gossip) *events.Bus { return events.For(g) }

func (constructors) Members(g *gossip.Gossip) (*members.View, error) { return members.New(g, nil) }

func (constructors) Counter(g *gossip.Gossip, name string) (*counter.Counter, error) {
	return counter.New(g, name)
}

func (constructors) ExpiringCounter(g *gossip.Gossip, name string, ttl time.Duration) (*counter.Counter, error) {
	return counter.NewExpiring(g, name, ttl)
}

func (constructors) Roster(g *gossip.Gossip, name string) (*presence.Roster[string], error) {
	return presence.New(g, name, gossip.JSON[string](), nil)
}

func (constructors) Limiter(g *gossip.Gossip, name string, limit int, period time.Duration) (*ratelimit.Limiter, error) {
	return ratelimit.New(g, name, limit, period)
}

// methods returns the exported methods of all receivers, in a fixed order.
func (s *subject) methods() (all []method) {
	for _, receiver := range slices.Sorted(maps.Keys(s.receivers)) {
		t := reflect.TypeOf(s.receivers[receiver])
		for m := range t.Methods() {
			all = append(all, method{receiver, m.Name})
		}
	}
	return all
}

// call calls m and uses its results. If useZero is set, all arguments other than the context have their zero value. The
// error reports a fault, and has nothing to do with an error that the method returns.
func (s *subject) call(ctx context.Context, m method, useZero bool) (fault error) {
	receiver := s.receivers[m.receiver]
	if m.receiver == "Session" {
		receiver = s.session.Load()
	}
	f := reflect.ValueOf(receiver).MethodByName(m.name)
	args, err := s.arguments(ctx, m, f.Type(), useZero)
	if err != nil {
		return err
	}
	defer func() {
		if v := recover(); v != nil && !slices.ContainsFunc(args, isMissing) {
			fault = fmt.Errorf("%v panics: %v\n%s", m, v, debug.Stack())
		}
	}()
	s.use(f.Call(args))
	return nil
}

// arguments returns the arguments for m, whose type is signature.
func (s *subject) arguments(ctx context.Context, m method, signature reflect.Type, useZero bool) (args []reflect.Value, _ error) {
	for i := range signature.NumIn() {
		t := signature.In(i)
		if signature.IsVariadic() && i == signature.NumIn()-1 {
			if useZero {
				break
			}
			t = t.Elem()
		}
		arg := reflect.Zero(t)
		switch {
		case t == reflect.TypeFor[context.Context]():
			arg = reflect.ValueOf(ctx)
		case !useZero:
			arg = s.plausible(m, t)
			if isMissing(arg) {
				return nil, fmt.Errorf("%v has a parameter of type %v: add a value to subject.plausible", m, t)
			}
		}
		args = append(args, arg)
	}
	return args, nil
}

// isMissing reports whether arg is nil, although nil is not a valid value of its type. Options and slices may be nil.
func isMissing(arg reflect.Value) bool {
	switch arg.Kind() {
	case reflect.Func, reflect.Interface:
		return arg.IsNil()
	case reflect.Pointer:
		return arg.IsNil() && !strings.Contains(arg.Type().Elem().Name(), "Options")
	}
	return false
}

// plausible returns an argument of type t that m is likely to accept, or the zero value if it knows none.
func (s *subject) plausible(m method, t reflect.Type) reflect.Value {
	if t.Kind() == reflect.Func {
		return stub(t)
	}
	text := commonKey
	switch {
	case m.name == "Join":
		text = "mem:" + s.peer
	case m.receiver == "Bus", m.receiver == "Node" && (m.name == "Publish" || m.name == "Subscribe"):
		text = topicName
	}
	candidates := []any{
		text,
		fmt.Appendf(nil, `"%s %d"`, s.peer, s.writes.Add(1)),
		1,
		uint64(1),
		0.5,
		true,
		time.Minute,
		time.Now(),
		gossip.MakeNodeID(s.peer),
		transport.MakeAddr("mem", s.peer),
		s.node.Gossip,
		s.node,
		s.receivers["Bus"],
		new(gossip.NodeDescriptor),
		new(gossippb.Request),
		io.Discard,
		[]resolver.Resolver{resolver.Static()},
	}
	for _, candidate := range candidates {
		if reflect.TypeOf(candidate).AssignableTo(t) {
			return reflect.ValueOf(candidate)
		}
	}
	return reflect.Zero(t)
}

// stub returns a function of type t that returns true and otherwise zero values. An iterator over entries yields one.
func stub(t reflect.Type) reflect.Value {
	return reflect.MakeFunc(t, func(args []reflect.Value) (results []reflect.Value) {
		if t.CanSeq2() {
			yield := args[0]
			yield.Call([]reflect.Value{reflect.ValueOf(prefix + "y"), reflect.Zero(yield.Type().In(1))})
		}
		for out := range t.Outs() {
			result := reflect.New(out).Elem()
			if result.Kind() == reflect.Bool {
				result.SetBool(true)
			}
			results = append(results, result)
		}
		return results
	})
}

// use does what an application would with the results of a successful call. It runs iterators to their end, waits for a
// query, and calls a function that undoes the call, such as stop or withdraw, twice.
func (s *subject) use(results []reflect.Value) {
	for _, result := range results {
		if _, failed := result.Interface().(error); failed {
			return
		}
	}
	for _, result := range results {
		switch v := result.Interface().(type) {
		case func():
			v()
			v()
		case func() error:
			v()
			v()
		case *calls.Query[string]:
			for range v.Answers() {
			}
			v.Wait()
		case *presence.Session[string]:
			s.session.Store(v)
		default:
			drain(result)
		}
	}
}

// drain runs v to its end if it is an iterator.
func drain(v reflect.Value) {
	switch {
	case v.Kind() != reflect.Func:
	case v.Type().CanSeq():
		for range v.Seq() {
		}
	case v.Type().CanSeq2():
		for range v.Seq2() {
		}
	}
}
