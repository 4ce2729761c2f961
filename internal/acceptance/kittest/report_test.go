package kittest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

var (
	charge  = calls.NewMethod("charge", gossip.JSON[string](), gossip.JSON[bool](), nil)
	shipped = events.NewTopic("shipped", gossip.JSON[string](), &events.Options{Capacity: 8})
)

// A ledger counts how often something has happened to each order. It survives crashes.
type ledger struct {
	mu     sync.Mutex
	counts map[string]int
}

func (l *ledger) add(order string, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[string]int{}
	}
	l.counts[order] += n
	return l.counts[order]
}

// A market charges and ships orders. Its counter, rate limiter and events write internal keys.
type market struct {
	*grapevine.Node
	orders  *counter.Counter
	limiter *ratelimit.Limiter
	work    func(ctx context.Context) // runs beside the node; may be nil
}

func newMarket(h *gossiptest.Host, charged *ledger) *market {
	p := new(market)
	var err error
	p.Node, err = grapevine.Start(context.Background(), grapevine.Config{Cluster: "market", Host: h, Setup: func(n *grapevine.Node) (err error) {
		if p.orders, err = counter.New(n.Gossip, "sales"); err != nil {
			return err
		}
		if p.limiter, err = ratelimit.New(n.Gossip, "api", 1000, time.Second); err != nil {
			return err
		}
		return charge.Handle(n, func(_ context.Context, _ calls.Caller, order string) (bool, error) {
			charged.add(order, 1)
			return true, nil
		})
	}})
	if err != nil {
		h.Sim().Fatal(err)
	}
	return p
}

func (p *market) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.work != nil {
		wg.Go(func() { p.work(ctx) })
	}
	return p.Node.Run(ctx)
}

// sell has a bug: it repeats a call that may have run.
func (p *market) sell(ctx context.Context, cashier gossip.NodeID, order string) {
	p.limiter.Allow("tenant")
	p.orders.Add(1)
	for range 2 {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		_, err := charge.Call(ctx, p, cashier, order)
		cancel()
		if err == nil {
			break
		}
	}
	_ = shipped.Publish(ctx, p, order)
}

const orders = 12

// sellAll makes n0 sell an order every 500 ms, starting at 2 s, and has n1 charge it.
func sellAll(s *gossiptest.Sim, c *gossiptest.Cluster[*market]) {
	for i := range orders {
		s.At(2*time.Second+time.Duration(i)*500*time.Millisecond, func() {
			c.App(0).sell(s.Context(), c.App(1).GetNodeID(), fmt.Sprint("order-", i))
		})
	}
	s.RunFor(12*time.Second - s.Now())
}

// checkReport checks that the report of body contains want, in which * stands for any part of a line and ' for a
// backquote. It also checks that the report has no internal keys and no binary data, and returns it.
func checkReport(t *testing.T, want string, body func(*gossiptest.Sim)) string {
	t.Helper()
	t.Setenv("GOSSIPTEST_CHECK", "none")
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	report := gossiptest.Failure(t, 1, body)
	pattern := strings.NewReplacer(`\*`, `.*`, "'", "`").Replace(regexp.QuoteMeta(want))
	if !regexp.MustCompile(pattern).MatchString(report) {
		t.Errorf("the report lacks\n%s\nIt is:\n%s", want, report)
	}
	text := regexp.MustCompile(`call \d+: response .*`).ReplaceAllString(report, "") // a frame may carry a limiter's buckets
	if found := regexp.MustCompile(`~event:|ratelimit:|calls ratelimit|\\x`).FindString(text); found != "" {
		t.Errorf("the report contains %q:\n%s", found, report)
	}
	return report
}

// chargedTwice runs markets in which a slow link makes a call time out. The failure has the given format.
func chargedTwice(format string) func(*gossiptest.Sim) {
	return func(s *gossiptest.Sim) {
		var charged ledger
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *market { return newMarket(h, &charged) })
		s.Faults(fault.Fault{Kind: fault.Slow, At: 4 * time.Second, For: 250 * time.Millisecond, Nodes: []int{1}, Amount: 100})
		sellAll(s, c)
		for i := range orders {
			if order := fmt.Sprint("order-", i); charged.add(order, 0) > 1 {
				s.Errorf(format, order)
			}
		}
	}
}

func TestReportShowsCallThatRanTwice(t *testing.T) {
	const want = `
      4000.000ms  n0 calls charge on n1: '"order-4"'
                    the handler ran at 4*ms and returned 'true'
                    n0 got an error at 4300.000ms: context deadline exceeded
      4300.000ms  n0 calls charge on n1: '"order-4"' (same as the failed call at 4000.000ms)
                    the handler ran at 4*ms and returned 'true'
                    n0 got the response at 4*ms
`
	first := checkReport(t, want, chargedTwice("%s was charged twice"))
	if others := regexp.MustCompile(`order-[^4]`).FindString(first); others != "" {
		t.Errorf("the report shows the unrelated %s:\n%s", others, first)
	}
	if second := checkReport(t, want, chargedTwice("%s was charged twice")); first != second {
		t.Errorf("one seed has two reports:\n%s\n%s", first, second)
	}
	checkReport(t, want, chargedTwice("the books do not balance%.0s"))
}

// TestReportChoosesEpisodes checks that a call is shown if the failure mentions it, or if a fault coincided with it,
// although nothing went wrong with the call.
func TestReportChoosesEpisodes(t *testing.T) {
	for _, tt := range []struct {
		message, want string
		faults        []fault.Fault
	}{
		{message: "order 3 is wrong", want: "order-3"},
		{message: "wrong", want: "order-6", faults: []fault.Fault{
			{Kind: fault.Slow, At: 5 * time.Second, For: time.Millisecond, Nodes: []int{1}, Amount: 2}}},
	} {
		checkReport(t, `calls charge on n1: '"`+tt.want+`"'`, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
			s.Faults(tt.faults...)
			sellAll(s, c)
			s.Error(tt.message)
		})
	}
}

// subscribed runs markets of which n2 subscribes with opts at each start, and fails unless n2 handles each event once.
func subscribed(opts *events.SubscribeOptions, f fault.Fault) func(*gossiptest.Sim) {
	return func(s *gossiptest.Sim) {
		var charged, handled ledger
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *market {
			p := newMarket(h, &charged)
			if h.Index() == 2 {
				p.work = func(ctx context.Context) {
					all, err := shipped.Subscribe(ctx, p, opts)
					if err != nil {
						return
					}
					for e := range all {
						order, _ := e.Value()
						handled.add(order, 1)
					}
				}
			}
			return p
		})
		s.Faults(f)
		sellAll(s, c)
		s.RunFor(20 * time.Second)
		for i := range orders {
			if order := fmt.Sprint("order-", i); handled.add(order, 0) != 1 {
				s.Fatalf("%s was not handled exactly once", order)
			}
		}
	}
}

func TestReportShowsEventHandledTwice(t *testing.T) {
	checkReport(t, `
      2*ms  n0 publishes on shipped: '"order-0"'
                    delivered to n2 at 20*ms
                    delivered again to n2 at 2*ms; n2 went down at 2200.000ms, and subscribed at 2*ms
`, subscribed(&events.SubscribeOptions{Replay: true}, fault.Fault{Kind: fault.Restart, At: 2200 * time.Millisecond, Nodes: []int{2}}))
}

func TestReportShowsMissedEvent(t *testing.T) {
	checkReport(t, `
      3*ms  n0 publishes on shipped: '"order-2"'
                    not delivered to n2; n2 went down at 2900.000ms, and subscribed at 3*ms
`, subscribed(nil, fault.Fault{Kind: fault.Crash, At: 2900 * time.Millisecond, For: 300 * time.Millisecond, Nodes: []int{2}}))
}

func TestReportShowsEndOfSubscription(t *testing.T) {
	checkReport(t, `n0 publishes on shipped: '"order-1"'
                    not delivered to n1; n1 ended its subscription at 20*ms
`, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
		s.At(s.Now(), func() {
			all, _ := shipped.Subscribe(s.Context(), c.App(1), nil)
			for range all {
				break
			}
		})
		sellAll(s, c)
		s.Error("order-1 was not shipped")
	})
}

// TestReportExplainsEventWithoutGap covers the events that a subscriber misses although it stays subscribed and gets no gap.
func TestReportExplainsEventWithoutGap(t *testing.T) {
	partition := fault.Fault{Kind: fault.Partition, At: 2 * time.Second, For: 3 * time.Second, Nodes: []int{0}}
	restart := func(host int, at time.Duration) fault.Fault {
		return fault.Fault{Kind: fault.Restart, At: at, Nodes: []int{host}}
	}
	const (
		unheard = "not delivered to n1, which got no gap either; n0 went down at 3000.000ms, and n1 got no event of that run"
		cause   = "; fault at the time: partition at 2s for 3s nodes 0\n"
	)
	for _, tt := range []struct {
		faults []fault.Fault
		end    time.Duration
		want   string
	}{
		{[]fault.Fault{partition, restart(0, 3*time.Second)}, 8 * time.Second, unheard + cause},
		{[]fault.Fault{partition, restart(0, 3*time.Second), restart(1, 6*time.Second)}, 8 * time.Second, unheard + cause},
		{[]fault.Fault{partition}, 3 * time.Second, "not delivered to n1, which was still subscribed at 3000.000ms, and had got no gap" + cause},
	} {
		checkReport(t, tt.want, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market {
				p := newMarket(h, new(ledger))
				p.work = func(ctx context.Context) {
					if all, err := shipped.Subscribe(ctx, p, nil); err == nil {
						for range all {
						}
					}
				}
				return p
			})
			s.Faults(tt.faults...)
			s.At(2500*time.Millisecond, func() { _ = shipped.Publish(s.Context(), c.App(0), "order-1") })
			s.RunFor(tt.end - s.Now())
			s.Error("order-1 was not shipped")
		})
	}
}

func TestReportShowsGap(t *testing.T) {
	checkReport(t, `
      2*ms  n0 publishes on shipped: '"order-1"'
                    not delivered to n2, which got a gap at *ms: missed * events from *
`, subscribed(nil, fault.Fault{Kind: fault.Partition, At: 2200 * time.Millisecond, For: 6 * time.Second, Nodes: []int{2}}))
}

// TestReportShowsCallOutcomes covers the outcomes other than a timeout, and payloads that are not short texts.
func TestReportShowsCallOutcomes(t *testing.T) {
	for _, tt := range []struct {
		to              int
		method, request string
		crash           []int // the hosts that crash during the call
		want            string
	}{
		{to: 0, method: "refund", request: "\x00\x07", want: `n0 calls refund on n0: 0x0007
                    the handler ran at 2000.000ms and failed: no such order
                    n0 got an error at 2000.000ms: handler: no such order`},
		{to: 1, method: "void", request: "\x0a\x07order-1\x10", want: `n0 calls void on n1: '..order-1.' (binary)
                    no handler ran
                    n0 got an error at 20*ms: calls: no such handler`},
		{to: 1, method: "hang", request: strings.Repeat("pad ", 50) + "order-1", crash: []int{1},
			want: `n0 calls hang on n1: ...'pad pad pad pad pad order-1' (207 bytes)
                    the handler started at 20*ms, and n1 went down at 3000.000ms
                    n0 got an error at 30*ms: `},
		{to: 1, method: "hang", crash: []int{0}, want: `n0 calls hang on n1: ''
                    the handler started at 20*ms, and had not returned
                    n0 went down at 3000.000ms`},
	} {
		checkReport(t, tt.want, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market {
				p := newMarket(h, new(ledger))
				_ = p.Handle("refund", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, errors.New("no such order") }, nil)
				_ = p.Handle("hang", func(context.Context, calls.Caller, []byte) ([]byte, error) {
					time.Sleep(3 * time.Second)
					return nil, nil
				}, nil)
				return p
			})
			s.At(2*time.Second, func() { _, _ = c.App(0).Call(s.Context(), c.App(tt.to).GetNodeID(), tt.method, []byte(tt.request)) })
			for _, i := range tt.crash {
				s.At(3*time.Second, func() { c.Crash(i) })
			}
			s.RunFor(4*time.Second - s.Now())
			s.Error("order-1 is wrong")
		})
	}
}

// A slowServer serves Host.Call, and takes a second for each request.
type slowServer struct{ *gossiptest.Host }

func (v slowServer) Run(ctx context.Context) error {
	v.Serve(ctx, func(int, []byte) []byte { time.Sleep(time.Second); return []byte("done") })
	return nil
}

func TestReportShowsHostCall(t *testing.T) {
	checkReport(t, `
         0.000ms  n0 calls n1: 'job'
                    the handler ran from *ms to 10*ms and returned 'done'
                    n0 got an error at 500.000ms: call n1 from n0: context deadline exceeded
`, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) slowServer { return slowServer{h} })
		ctx, cancel := context.WithTimeout(s.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := c.Host(0).Call(ctx, 1, []byte("job"))
		s.RunFor(time.Second)
		s.Error(err)
	})
}

// TestReportPrefersApplicationKeys checks that an old write that the failure mentions is shown, however many other
// writes follow, and that an internal key is shown only if the failure mentions it too.
func TestReportPrefersApplicationKeys(t *testing.T) {
	report := checkReport(t, `
      *ms  n0  stock/pears = '3'
*
*
*
  last writes of internal keys (1 of * shown):
      *ms  n0  counter sales: own share = 12
`, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
		s.RunFor(100 * time.Millisecond)
		_ = c.App(0).Put(s.Context(), "stock/pears", []byte("3"), nil)
		for i := range 20 {
			s.RunFor(time.Millisecond)
			_ = c.App(0).Put(s.Context(), fmt.Sprint("stock/", i), nil, nil)
		}
		sellAll(s, c)
		s.Error("stock/pears does not match the sales")
	})
	if lines := strings.Count(report, "\n"); lines > 25 {
		t.Errorf("the report has %d lines, want at most 25:\n%s", lines, report)
	}
}

// TestReportPrefersApplicationFrames checks that internal entries do not displace the application's in the list of
// frames of Converged.
func TestReportPrefersApplicationFrames(t *testing.T) {
	checkReport(t, `recv  n0 -> n1  price\tlist`, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
		s.RunFor(100 * time.Millisecond)
		_ = c.App(0).Put(s.Context(), "price\tlist", nil, nil)
		for range 10 {
			s.RunFor(300 * time.Millisecond)
			c.App(0).limiter.Allow("tenant")
			c.App(0).orders.Add(1)
			_ = shipped.Publish(s.Context(), c.App(0), "order")
		}
		c.Converged(time.Second, func(p *market) any { return p.GetNodeID() })
	})
}
