package calls_test

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
)

// A ticket is a request that names its intended caller and callee, and is unique for the pair.
type ticket struct {
	Serial   int
	From, To gossip.NodeID
	Query    bool
	Work     time.Duration
}

// leavesEarly reports whether t belongs to a query whose caller reads only the first answer.
func leavesEarly(t ticket) bool { return t.Query && t.Serial%4 == 0 }

// A ledger records what handlers and callers saw. It is outside the simulated hosts, so it survives their crashes.
type ledger struct {
	mu       sync.Mutex
	handled  map[ticket]int
	outcomes map[ticket]error
}

func (l *ledger) record(t ticket, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes[t] = err
}

// TestChaos checks at-most-once delivery, also to and from dial-only nodes. "make search ONLY=chaos" runs it with
// 1,000 seeds.
func TestChaos(t *testing.T) {
	const size, hubs, operations = 5, 3, 150
	const workFor = 22 * time.Second
	punch := calls.NewMethod("punch", gossip.JSON[ticket](), gossip.JSON[ticket](), &calls.Options{MaxConcurrent: 3})
	seeds := 6
	if testing.Short() {
		seeds = 3
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		l := &ledger{handled: map[ticket]int{}, outcomes: map[ticket]error{}}
		c := gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *node {
			cfg := nodetest.ConfigWithStore(h)
			cfg.DialOnly = h.Index() >= hubs
			g := nodetest.New(s, cfg)
			n := &node{Gossip: g, Endpoint: calls.For(g)}
			must(s, punch.Handle(n, func(ctx context.Context, from calls.Caller, t ticket) (ticket, error) {
				if t.To = cmp.Or(t.To, g.GetNodeID()); t.To != g.GetNodeID() || t.From != from.NodeID {
					s.Errorf("%v got %+v from node %d", h, t, from.NodeID)
				}
				l.mu.Lock()
				l.handled[t]++
				l.mu.Unlock()
				done := make(chan struct{})
				defer h.Clock().AfterFunc(t.Work, func() { close(done) }).Stop()
				select {
				case <-done:
					return t, nil
				case <-ctx.Done():
					return t, ctx.Err()
				}
			}))
			must(s, n.Handle("echo", mirror, nil))
			return n
		})
		// Duplicate and Reorder break the contract of a transport, and still must not make a handler run twice.
		s.Chaos(fault.Chaos{Count: 12, Max: 12 * time.Second,
			Kinds: append(fault.DefaultKinds(), fault.Duplicate, fault.Reorder, fault.Firewall)})

		var running atomic.Int64
		rnd := s.Rand()
		for serial := range operations {
			t := ticket{Serial: serial, From: gossip.NodeID(1 + rnd.IntN(size)), To: gossip.NodeID(rnd.IntN(size + 1)),
				Work: time.Duration(rnd.Int64N(int64(time.Second)))}
			t.Query = t.To == 0
			timeout := time.Duration(rnd.Int64N(int64(2 * time.Second)))
			if rnd.IntN(2) == 0 {
				timeout = time.Hour
			}
			s.At(time.Duration(rnd.Int64N(int64(workFor))), func() {
				if !c.Up(int(t.From) - 1) {
					return
				}
				caller := c.App(int(t.From) - 1)
				running.Add(1)
				go func() {
					defer running.Add(-1)
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					if !t.Query {
						got, err := punch.Call(ctx, caller, t.To, t)
						l.record(t, err)
						if err == nil && got != t {
							s.Errorf("the response to %+v is %+v", t, got)
						}
						return
					}
					q := punch.Query(ctx, caller, t, &calls.QueryOptions{Concurrency: 2})
					for m, got := range q.Answers() {
						t.To = m.NodeID
						if got != t {
							s.Errorf("the answer to %+v is %+v", t, got)
						}
						l.record(t, nil)
						if leavesEarly(t) {
							break
						}
					}
					if err, ok := errors.AsType[*calls.QueryError](q.Wait()); ok {
						for _, e := range err.Missing {
							t.To = e.NodeID
							l.record(t, e)
						}
					}
				}()
			})
		}
		s.RunFor(workFor + time.Second)
		s.Quiet()
		nodes := recoverytest.Of(s, c, func(n *node) *gossip.Gossip { return n.Gossip })
		must(s, nodes.AwaitIdle())
		s.RunFor(max(45*time.Second-s.Now(), 0))
		if n := running.Load(); n != 0 {
			s.Fatalf("%d calls have not returned", n)
		}
		for i := range size { // no dead connection may be left in a pool
			if err := echo.Query(s.Context(), c.App(i), "", nil).Wait(); err != nil || len(c.App(i).Members()) != size {
				s.Errorf("after the faults, host %d has the members %v, and its query returns %v",
					i, c.App(i).Members(), err)
			}
		}
		must(s, nodes.CheckWrites("recovered:"))

		l.mu.Lock()
		defer l.mu.Unlock()
		succeeded, notRun, lostRequest, lostResponse := 0, 0, 0, 0
		for t, err := range l.outcomes {
			switch n := l.handled[t]; {
			case err == nil && n == 1:
				succeeded++
			case err != nil && !calls.MayHaveRun(err) && n == 0:
				notRun++
			case err != nil && calls.MayHaveRun(err) && n == 0:
				lostRequest++
			case err != nil && calls.MayHaveRun(err) && n == 1:
				lostResponse++
			default:
				s.Errorf("%+v was handled %d times, and its call returned %v", t, n, err)
			}
		}
		for t, n := range l.handled {
			if _, ok := l.outcomes[t]; !ok && (n > 1 || !leavesEarly(t)) {
				s.Errorf("%+v was handled %d times, and its query did not list the member", t, n)
			}
		}
		s.Sometimes("a third of the calls succeed", succeeded > len(l.outcomes)/3)
		s.Sometimes("a call is known not to have run", notRun > 0)
		s.Sometimes("a request is lost", lostRequest > 0)
		s.Sometimes("a response is lost", lostResponse > 0)
	})
}
