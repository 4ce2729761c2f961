package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The tests in this file check that the first case to fail names the rule that the plugin has broken.

// wantRule checks that err quotes a rule that begins with want, and that the rule is part of the contract in file.
func wantRule(t *testing.T, err error, want, file string) {
	t.Helper()
	_, rule, _ := strings.Cut(fmt.Sprint(err), "\nrule: ")
	rule, _, _ = strings.Cut(rule, "\n")
	if !strings.HasPrefix(rule, want) {
		t.Errorf("the case returned %.500v\nwant a rule that begins with %q", err, want)
	}
	testRules(t, file, []string{rule}, func(rule string) (string, string) { return t.Name(), rule })
}

// TestErrorOfAcceptIsReported uses transports whose Accept fails. As over real sockets, the dialer learns of
// that only as a refused connection, whether or not the case is calling Accept.
func TestErrorOfAcceptIsReported(t *testing.T) {
	errHeader := errors.New("bad header")
	for _, tt := range []struct {
		name  string
		hangs bool // Dial never returns instead
	}{{"frames", false}, {"dial-context", false}, {"dial-context", true}, {"dial-silent", false}, {"many-links", false}, {"failed-dials", false}} {
		t.Run(tt.name, func(t *testing.T) {
			h := baseHarness(func(n *baseNet, b *baseTransport) transport.Transport {
				return brokenTransport{baseTransport: b,
					dial: func(context.Context, transport.Addr) (transport.Link, error) {
						if tt.hangs {
							<-n.over
						}
						return nil, errors.New("connection refused")
					},
					accept: func() (transport.Link, error) {
						pause()
						return nil, errHeader
					}}
			})
			cases := conformance.TransportCases(h)
			c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == tt.name })]
			err := inBubble(t, func(t *testing.T) error { return c.Run(t, h) })
			if first, _, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(first, errHeader.Error()) {
				t.Errorf("the case returned %.500v\nwant the error of Accept in its first line", err)
			}
			wantRule(t, err, "A problem with one incoming connection", "../../transport/transport.go")
		})
	}
}

// TestAcceptAfterCloseIsNotBlamed checks that Accept may fail once the case has closed the transport.
func TestAcceptAfterCloseIsNotBlamed(t *testing.T) {
	h := baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(context.Context, transport.Addr) (transport.Link, error) { return nil, errBroken }}
	})
	cases := conformance.TransportCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "closed-transport" })]
	wantRule(t, inBubble(t, func(t *testing.T) error { return c.Run(t, h) }), "An error wrapping ErrClosed: this transport", transportContract)
}

// afterCancellation returns a store that calls harm when a context ends during a call of the named method. The call then
// returns the error from harm.
func afterCancellation(method string, harm func(ctx context.Context, d *baseDisk) error) breakStore {
	return func(d *baseDisk) brokenStore {
		s := baseStore{d}
		call := func(ctx context.Context, name string, f func(context.Context) error) error {
			pause()
			if name == method && ctx.Err() != nil {
				return harm(ctx, d)
			}
			return f(ctx)
		}
		return brokenStore{baseStore: s,
			get: func(ctx context.Context, key string) (value []byte, err error) {
				err = call(ctx, "Get", func(ctx context.Context) (err error) { value, err = s.Get(ctx, key); return err })
				return value, err
			},
			put: func(ctx context.Context, key string, value []byte) error {
				return call(ctx, "Put", func(ctx context.Context) error { return s.Put(ctx, key, value) })
			},
			del: func(ctx context.Context, key string) error {
				return call(ctx, "Delete", func(ctx context.Context) error { return s.Delete(ctx, key) })
			}}
	}
}

func TestContextEndsQuotesItsRule(t *testing.T) {
	hide := func(context.Context, *baseDisk) error { return errBroken }
	skip := func(context.Context, *baseDisk) error { return nil }
	lose := func(ctx context.Context, d *baseDisk) error { d.remove("key"); return ctx.Err() }
	for _, tt := range []struct {
		method, how string
		harm        func(context.Context, *baseDisk) error
		rule        string
	}{
		{"Put", "hides the error", hide, "If ctx interrupted the call"},
		{"Put", "does nothing", skip, "A call that starts after a Put"},
		{"Put", "loses the value", lose, "Put and Delete must be atomic"},
		{"Put", "stays disconnected", func(ctx context.Context, d *baseDisk) error { d.isDown.Store(true); return ctx.Err() }, "A failure must not outlast"},
		{"Get", "hides the error", hide, "If ctx interrupted the call"},
		{"Get", "returns another value", skip, "A value must stay"},
		{"Get", "loses the value", func(_ context.Context, d *baseDisk) error { d.remove("key"); return storage.ErrNotFound }, "A value must stay"},
		{"Delete", "hides the error", hide, "If ctx interrupted the call"},
		{"Delete", "does nothing", skip, "Delete removes key"},
		{"Delete", "empties the value", func(ctx context.Context, d *baseDisk) error { d.write("passing", nil); return ctx.Err() }, "Put and Delete must be atomic"},
	} {
		t.Run(tt.method+" "+tt.how, func(t *testing.T) {
			h := baseStores(afterCancellation(tt.method, tt.harm))
			err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "context-ends", h) })
			wantRule(t, err, tt.rule, "../../storage/storage.go")
		})
	}
}

func TestSharedCancellationQuotesItsRule(t *testing.T) {
	for _, name := range []string{"ended-context", "context-ends"} {
		h := baseResolvers(func(d *directory, _ <-chan struct{}) resolver.Func {
			var hasEnded atomic.Bool
			return func(ctx context.Context) ([]transport.Addr, error) {
				pause()
				if ctx.Err() != nil {
					hasEnded.Store(true)
				} else if hasEnded.Load() {
					return nil, errors.New("the client is closed")
				}
				return d.answer(ctx)
			}
		})
		err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) })
		wantRule(t, err, "The context applies only to the call", "../../resolver/resolver.go")
	}
}

func TestTornWriteQuotesItsRule(t *testing.T) {
	wantRule(t, runLogStore(t, "torn-write"), "If Put returns nil", "../../storage/storage.go")
}

// A headerless transport reports the limit of its network, and leaves no room for a header of its own.
type headerless struct{ brokenTransport }

func (headerless) MaxFrame() int { return baseLimit }

// A headerLink is a Copier whose network drops the connection over an oversized message.
type headerLink struct{ transport.Link }

func (headerLink) CopiesFrames() {}

func (l headerLink) Send(frame []byte) error {
	if len(frame) <= baseLimit && len(frame)+9 > baseLimit {
		l.Close()
	}
	return l.Link.Send(slices.Clone(frame))
}

// firstFailure runs the cases in the order of the suite, up to the one named last.
func firstFailure[C any](t *testing.T, cases []C, last string, run func(*testing.T, C) (name string, err error)) error {
	for _, c := range cases {
		var name string
		err := inBubble(t, func(t *testing.T) (err error) { name, err = run(t, c); return err })
		if err != nil || name == last {
			return err
		}
	}
	return nil
}

func TestTransportFaultsQuoteTheirRules(t *testing.T) {
	withHeader := func(b *baseTransport) brokenTransport {
		return brokenTransport{baseTransport: b, link: func(l transport.Link) transport.Link { return headerLink{l} }}
	}
	for _, tt := range shortrun.Rows(12, []struct {
		how, only string // only names the case to run, instead of the suite from its start
		wrap      breakTransport
		rule      string
	}{
		{"reports a limit without its header", "", func(_ *baseNet, b *baseTransport) transport.Transport {
			return headerless{withHeader(b)}
		}, "MaxFrame returns"},
		{"documents a limit without its header", "", func(_ *baseNet, b *baseTransport) transport.Transport {
			return withHeader(b)
		}, "Each transport chooses and documents"},
		{"has one link for each peer", "", func(_ *baseNet, b *baseTransport) transport.Transport {
			var first atomic.Pointer[baseLink]
			return brokenTransport{baseTransport: b, accept: func() (transport.Link, error) {
				l, err := b.Accept()
				if err == nil && !first.CompareAndSwap(nil, l.(*baseLink)) {
					first.Load().Close()
				}
				return l, err
			}}
		}, "Each frame must arrive"},
		{"has no address for a peer", "addresses", func(_ *baseNet, b *baseTransport) transport.Transport {
			return brokenTransport{baseTransport: b, link: func(l transport.Link) transport.Link {
				return brokenLink{Link: l, peer: func() transport.Peer { return transport.Peer{} }}
			}}
		}, "Addr is the remote address"},
		{"leaks in a failed dial", "failed-dials", func(n *baseNet, b *baseTransport) transport.Transport {
			return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				l, err := b.Dial(ctx, to)
				for i := 0; err != nil && i < scaled(1, 3); i++ {
					go idleWorker(n.over)
				}
				return l, err
			}}
		}, "A dial or an incoming connection that fails"},
	}) {
		t.Run(tt.how, func(t *testing.T) {
			h := baseHarness(tt.wrap)
			cases := slices.DeleteFunc(conformance.TransportCases(h), func(c conformance.TransportCase) bool {
				return tt.only != "" && c.Name != tt.only
			})
			err := firstFailure(t, cases, "duplex", func(t *testing.T, c conformance.TransportCase) (string, error) { return c.Name, c.Run(t, h) })
			wantRule(t, err, tt.rule, transportContract)
		})
	}
}

// TestWrongErrorOfAClosedLink uses links that notice a close without delay, but pass on the error of their connection.
func TestWrongErrorOfAClosedLink(t *testing.T) {
	for _, mistake := range []struct {
		call       string
		isOwnClose bool
	}{{"Recv", true}, {"Recv", false}, {"Send", true}, {"Send", false}} {
		t.Run(fmt.Sprintf("%+v", mistake), func(t *testing.T) {
			h := broken{link: func(_ *baseNet, l *baseLink) transport.Link {
				var isClosed atomic.Bool
				raw := func(call string, err error) error {
					if call == mistake.call && isClosed.Load() == mistake.isOwnClose && errors.Is(err, transport.ErrClosed) {
						return io.EOF
					}
					return err
				}
				return brokenLink{Link: l,
					close: func() error { isClosed.Store(true); return l.Close() },
					send:  func(frame []byte) error { return raw("Send", l.Send(frame)) },
					recv:  func() ([]byte, error) { frame, err := l.Recv(); return frame, raw("Recv", err) }}
			}}.harness()
			err := firstFailure(t, conformance.TransportCases(h), "closed-link",
				func(t *testing.T, c conformance.TransportCase) (string, error) { return c.Name, c.Run(t, h) })
			wantRule(t, err, "Once a link or a transport is closed", transportContract)
		})
	}
}

// otherRules has the broken plugins that keep the rule of the case that catches them, with the start of the rule that they break.
// A key is the name of the case, a slash, and the description of the plugin. testBroken checks these.
var otherRules = map[string]string{
	"now/stands still": "Now returns the current time",
	"on-time/does not wake up for an earlier timer":                       "AfterFunc must call f once",
	"ties/has room for one timer at a time":                               "AfterFunc must call f once",
	"calls-clock/takes a timer for fired when its function has returned":  "Reset schedules the function",
	"stop-beside/Reset of a timer that is about to fire loses both calls": "Reset schedules the function",
	"reset-idle/says that a stopped timer was pending":                    "false: the timer was not pending",
	"many-timers/has a queue for 1,024 functions":                         "AfterFunc must call f once",
	"silent/keeps the deadline by a timer of its own":                     "If ctx is done, the error must wrap",
	"crash-during-put/loses a value it has said to keep":                  "If Put returns nil",
	"reopen/finds what was deleted":                                       "Delete removes key",
	"shared-frame/masks in place":                                         "Once Send is called, frame is immutable",
	"close-unblocks-recv/Recv says io.EOF or the like":                    "Once a link or a transport is closed",
	"close-unblocks-recv/Close waits for Recv":                            "It must not wait for the peer",
	"close-any-time/a second Close is an error":                           "Every call after the first must do nothing",
	"closed-transport/Accept does not notice Close":                       "Closing the transport must unblock Accept",
	"dial-silent/keeps the deadline by a timer of its own":                "An error wrapping ctx.Err()",
	"backlog/forgets a link that it cannot queue":                         "Dial opens a link",
}

func TestStoreFaultsQuoteTheirRules(t *testing.T) {
	for _, tt := range []struct {
		how, name string
		store     breakStore
		rule      string
	}{
		{"rejects the empty key", "missing", getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
			if key == "" {
				return nil, errBroken
			}
			return s.Get(ctx, key)
		}), "A store must accept any string"},
		{"deletes an empty value", "put", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
			if len(value) == 0 {
				return s.Delete(ctx, key)
			}
			return s.Put(ctx, key, value)
		}), "A store must accept any bytes"},
		{"rejects concurrent writes", "atomic", writing(func(*baseDisk) func(context.Context, func() error) error {
			var lock sync.Mutex
			return func(_ context.Context, call func() error) error {
				if !lock.TryLock() {
					return errBroken
				}
				defer lock.Unlock()
				pause()
				return call()
			}
		}), "A store must be safe for concurrent use"},
		{"accepts a key that it cannot read", "too-long", getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
			if len(key) > 255 {
				return nil, errBroken
			}
			return s.Get(ctx, key)
		}), "A store must reject a key or value"},
		{"never recovers from a cancellation", "interrupted", withoutRollback, "A failure must not outlast"},
		{"loses a value in an outage", "outage", deleting(func(ctx context.Context, s baseStore, key string) error {
			if s.disk.isDown.Load() {
				s.disk.remove("kept")
			}
			return s.Delete(ctx, key)
		}), "A value must stay"},
	} {
		t.Run(tt.how, func(t *testing.T) {
			err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, tt.name, baseStores(tt.store)) })
			wantRule(t, err, tt.rule, storeContract)
		})
	}
}

// A lockingClock holds a lock during the functions of its timers. That is a channel, whose deadlock a bubble detects.
type lockingClock struct {
	clock.Clock
	lock chan struct{}
}

func (c lockingClock) locked(f func()) {
	c.lock <- struct{}{}
	f()
	<-c.lock
}

func (c lockingClock) Now() (now time.Time) {
	c.locked(func() { now = c.Clock.Now() })
	return now
}

func (c lockingClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return c.Clock.AfterFunc(d, func() { c.locked(f) })
}

func TestLockingClockQuotesItsRule(t *testing.T) {
	h := conformance.ClockHarness{New: func(*testing.T) clock.Clock { return lockingClock{clock.System(), make(chan struct{}, 1)} }}
	wantRule(t, conformance.ClockCases()[0].Run(t, h), "The clock must not hold any of its locks", "../../clock/clock.go")
}

func runStoreCase(t *testing.T, name string, h conformance.StoreHarness) error {
	cases := conformance.StoreCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Run(t, h)
}
