package mistaketest

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
)

// A kind is a way in which a method misbehaves.
type kind string

const (
	panics  kind = "panics"
	exits   kind = "exits"   // calls runtime.Goexit, as gomock does
	blocks  kind = "blocks"  // ignores its context and Close
	reenter kind = "reenter" // reads and writes entries of its own node
	closes  kind = "closes"  // closes its own node, and so waits for itself

	// These kinds apply to a method that returns an error.
	fails      kind = "fails"
	nilError   kind = "nil-error"   // returns a nil pointer as its error
	wrappedNil kind = "wrapped-nil" // returns an error that wraps such a pointer

	// These kinds apply to some methods that have another result.
	nilResult  kind = "nil-result"  // returns zero values, such as (nil, nil)
	nilPointer kind = "nil-pointer" // returns a nil pointer as its link
)

// An onset says which calls of a method misbehave.
type onset string

const (
	always     onset = "always"
	lateOnce   onset = "late-once"   // the first call after the cluster has formed
	lateAlways onset = "late-always" // that call and all later ones
)

// A row describes one method or callback.
type row struct {
	name     string // its package, type and name
	called   string // what the node calls it in a message
	stuck    string // what a message calls it if it blocks
	hasError bool   // whether it returns an error

	// also lists further kinds, each with the text that must report it. The text is empty if the contract allows the result.
	also map[kind]string

	// ignored lists the kinds of error that the contract allows, and for which the node has no use.
	ignored []kind

	// routineOnce lists the kinds that need no report if they happen once, because a healthy plugin may do the same.
	routineOnce []kind

	isUnused    bool // the node never calls it
	isClock     bool // it runs on the event loop, so that clock.Clock documents a crash or a hang for some kinds
	isOnCaller  bool // it runs on the goroutine of a call of the API, which it may therefore block or end
	passesPanic bool // that call also passes a panic on
}

const noLink = "returned neither a link nor an error"

var rows = []row{
	{name: "transport.Transport.Addr", called: "Transport.Addr", stuck: "Transport", also: map[kind]string{nilResult: "Transport address"}},
	{name: "transport.Transport.Dial", called: "Transport.Dial", stuck: "dial", hasError: true, routineOnce: []kind{fails},
		also: map[kind]string{nilResult: noLink, nilPointer: noLink}},
	{name: "transport.Transport.Accept", called: "Transport.Accept", stuck: "accept", hasError: true,
		also: map[kind]string{nilResult: noLink, nilPointer: noLink}},
	{name: "transport.Transport.Close", called: "Transport.Close", stuck: "close the transport", hasError: true},
	{name: "transport.Transport.Unwrap", called: "Transport.Unwrap", stuck: "Transport", also: map[kind]string{nilResult: ""}},
	{name: "transport.FrameLimiter.MaxFrame", called: "MaxFrame", stuck: "Transport", also: map[kind]string{nilResult: ""}},
	{name: "transport.PlaintextAllower.AllowsPlaintext", called: "AllowsPlaintext", stuck: "Transport"},
	{name: "transport.Refuser.OnRefused", called: "Transport.OnRefused", stuck: "Transport.OnRefused"},

	{name: "transport.Link.Send", called: "Link.Send", stuck: "waiting for", hasError: true},
	{name: "transport.Link.Recv", called: "Link.Recv", stuck: "waiting for", hasError: true, routineOnce: []kind{nilResult},
		also: map[kind]string{nilResult: "Link.Recv keeps returning"}},
	{name: "transport.Link.Peer", called: "Link.Peer", stuck: "waiting for", also: map[kind]string{nilResult: ""}},
	{name: "transport.Link.Close", called: "Link.Close", stuck: "waiting for", hasError: true, ignored: []kind{fails}},
	{name: "transport.Link.Unwrap", called: "Link.Unwrap", stuck: "waiting for", also: map[kind]string{nilResult: ""}},
	{name: "transport.Batcher.SendBatch", called: "Link.SendBatch", stuck: "write calls", hasError: true},
	{name: "transport.Named.Names", called: "Link.Names", stuck: "waiting for", routineOnce: []kind{nilResult},
		also: map[kind]string{nilResult: "did not authenticate"}},
	{name: "transport.Copier.CopiesFrames", isUnused: true},

	{name: "resolver.Resolver.Resolve", called: "Resolver.Resolve", stuck: "resolver 0", hasError: true, also: map[kind]string{nilResult: ""}},
	{name: "resolver.Resolver.Unwrap", called: "Resolver.Unwrap", stuck: "Resolver.Unwrap", also: map[kind]string{nilResult: ""}},
	{name: "resolver.Watcher.Watch", called: "Resolver.Watch", stuck: "watch resolver 0", hasError: true, also: map[kind]string{nilResult: ""}},

	{name: "clock.Clock.Now", called: "Config.Clock", isClock: true},
	{name: "clock.Clock.AfterFunc", called: "Config.Clock", isClock: true, also: map[kind]string{nilResult: ""}},
	{name: "clock.Clock.Unwrap", called: "Clock", stuck: "Config.Clock", also: map[kind]string{nilResult: ""}},
	{name: "clock.Timer.Stop", called: "Config.Clock", isClock: true},
	{name: "clock.Timer.Reset", called: "Config.Clock", isClock: true},
	{name: "clock.Manual.Advance", isUnused: true},

	{name: "storage.Store.Get", called: "Store.Get", stuck: "store", hasError: true, routineOnce: []kind{nilResult},
		also: map[kind]string{nilResult: "must return storage.ErrNotFound"}},
	{name: "storage.Store.Put", called: "Store.Put", stuck: "store", hasError: true},
	{name: "storage.Store.Delete", called: "Store.Delete", stuck: "store", hasError: true},
	{name: "storage.Store.List", called: "Store.List", stuck: "store", hasError: true},

	{name: "slog.Handler.Enabled", called: "Config.Logger", stuck: "Logger"},
	{name: "slog.Handler.Handle", called: "Config.Logger", stuck: "Logger", hasError: true, ignored: []kind{fails, nilError, wrappedNil}},
	{name: "slog.Handler.WithAttrs", isUnused: true},
	{name: "slog.Handler.WithGroup", isUnused: true},

	{name: "gossip.Observer.LinkUp", called: "Observer.LinkUp", stuck: "Observer"},
	{name: "gossip.Observer.LinkDown", called: "Observer.LinkDown", stuck: "Observer"},
	{name: "gossip.Observer.Refused", called: "Observer.Refused", stuck: "Observer"},
	{name: "gossip.Observer.InfoRefused", called: "Observer.InfoRefused", stuck: "Observer"},
	{name: "gossip.Admission.NodeID", called: "Admission.NodeID", stuck: "waiting for"},
	{name: "gossip.Callback", called: "callback", stuck: "callback"},
	{name: "gossip.Gossip.RegisterSystemConfigCallback", called: "callback", stuck: "callback"},
	{name: "calls.Handler", called: "Handler", stuck: `"echo"`, hasError: true},
	{name: "calls.Method.Handle", called: "Handler", stuck: `"typed"`, hasError: true},

	{name: "grapevine.Config.Setup", called: "Config.Setup", hasError: true, isOnCaller: true},
	{name: "grapevine.Config.Configure", called: "Config.Configure", isOnCaller: true},
	{name: "gossip.Codec.Encode", called: "Codec.Encode", hasError: true, isOnCaller: true},
	{name: "gossip.Codec.Decode", called: "Codec.Decode", hasError: true, isOnCaller: true, routineOnce: []kind{fails}},
	{name: "gossip.View.Update", hasError: true, isOnCaller: true, passesPanic: true},
	{name: "gossip.ViewOptions.Version", isOnCaller: true, passesPanic: true},
	{name: "gossip.Gossip.WaitFor", isOnCaller: true, passesPanic: true},
	{name: "gossip.Key.WaitFor", isOnCaller: true, passesPanic: true},
	{name: "calls.QueryOptions.Filter", isOnCaller: true, passesPanic: true},
	{name: "events.SubscribeOptions.Progress", isOnCaller: true, passesPanic: true},
}

// kinds returns the mistakes that r can make.
func (r row) kinds() []kind {
	all := []kind{panics, exits, blocks, reenter, closes}
	if r.hasError {
		all = append(all, fails, nilError, wrappedNil)
	}
	return append(all, slices.Sorted(maps.Keys(r.also))...)
}

// A cell is one run of the table.
type cell struct {
	row
	kind  kind
	onset onset
}

// These are the results of a cell that passes.
const (
	named      = "named"
	harmless   = "harmless"
	atCaller   = "reaches only its caller"
	unused     = "never called"
	documented = "not run, because clock.Clock documents a crash or a hang"
)

// want returns the result that c must have, and the texts that the log and the errors must contain.
func (c cell) want() (result string, texts []string) {
	rule := map[kind]string{panics: "must not panic", exits: "must not call runtime.Goexit", nilError: "a nil *", wrappedNil: "a nil *"}[c.kind]
	switch text, isExtra := c.also[c.kind]; {
	case c.isUnused:
		return unused, nil
	case c.isClock && c.kind != exits:
		return documented, nil
	case c.isClock: // any goroutine may call the clock, and only the loop must survive that
		return harmless, nil
	case c.kind == reenter, c.kind == closes, isExtra && text == "":
		return harmless, nil
	case c.isOnCaller && (c.kind == exits || c.kind == blocks), c.passesPanic:
		return atCaller, nil
	case slices.Contains(c.ignored, c.kind):
		return harmless, nil
	case c.onset == lateOnce && slices.Contains(c.routineOnce, c.kind):
		return harmless, nil
	case isExtra:
		return named, []string{text}
	case c.kind == blocks:
		return named, []string{c.stuck}
	case c.kind == fails:
		return named, []string{errBoom.Error()}
	}
	return named, []string{c.called, rule}
}

// mayStopNode reports whether the mistake of c may stop a running node.
func (c cell) mayStopNode() bool {
	isOnAcceptGoroutine := c.name == "transport.Link.Peer" || c.name == "transport.Link.Close"
	return c.kind == closes || c.isClock || c.name == "transport.Transport.Accept" || isOnAcceptGoroutine && c.kind == exits
}

// TestMistakes runs every cell of the table. Under -short, it runs one for each row.
func TestMistakes(t *testing.T) {
	totals := map[string]int{}
	for i, r := range rows {
		var cells []cell
		for _, k := range r.kinds() {
			for _, o := range []onset{always, lateOnce, lateAlways} {
				if k != reenter || o == lateOnce { // each write would cause further calls
					cells = append(cells, cell{r, k, o})
				}
			}
		}
		if testing.Short() {
			cells = []cell{cells[5*i%len(cells)]} // successive rows get different kinds and onsets
		}
		for _, c := range cells {
			result, _ := c.want()
			totals[result]++
			if result != documented {
				t.Run(fmt.Sprintf("%s/%s/%s", c.name, c.kind, c.onset), func(t *testing.T) {
					synctest.Test(t, c.run)
				})
			}
		}
	}
	for _, result := range slices.Sorted(maps.Keys(totals)) {
		t.Logf("%4d cells: %s", totals[result], result)
	}
}
