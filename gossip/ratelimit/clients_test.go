package ratelimit_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// An obedience is a way to obey the headers.
type obedience struct {
	name string
	wait func(reply) time.Duration // the time to wait after a response

	// minPerSecond is the lowest limit per second that the client can use fully. Below it, the rounding of the reset to a
	// whole second costs up to half, as the guide says.
	minPerSecond int

	isPaced bool // the client makes no bursts, and so leaves part of the bucket unused
}

func obediences() []obedience {
	return []obedience{
		{name: "Retry-After", wait: func(r reply) time.Duration { return r.retry }},
		{name: "Reset", minPerSecond: 3, wait: func(r reply) time.Duration {
			if r.code == http.StatusTooManyRequests {
				return r.reset
			}
			return 0
		}},
		{name: "Remaining", minPerSecond: 3, wait: func(r reply) time.Duration {
			if r.remaining == 0 {
				return r.reset
			}
			return 0
		}},
		{name: "pacing", minPerSecond: 10, isPaced: true, wait: func(r reply) time.Duration {
			return r.reset / time.Duration(max(r.remaining, 1))
		}},
	}
}

// An obedientClient sends one request at a time, as fast as the headers allow.
type obedientClient struct {
	obedience
	stride int // 0 keeps to one node, and 1 uses the nodes in turn

	next              time.Duration // the simulated time of the next request
	admitted, refused int
}

// TestObedientClients checks that no way of obeying the headers costs a client more than a tenth of its rate, or many refusals.
func TestObedientClients(t *testing.T) {
	for _, test := range []struct {
		limit   int
		period  time.Duration
		periods int
		isShort bool
	}{
		{limit: 1, period: time.Second, periods: 60},
		{limit: 2, period: time.Second, periods: 60},
		{limit: 3, period: time.Second, periods: 120},
		{limit: 5, period: time.Second, periods: 60},
		{limit: 10, period: time.Second, periods: 50, isShort: true},
		{limit: 20, period: time.Second, periods: 60},
		{limit: 100, period: time.Second, periods: 40},
		{limit: 1000, period: time.Second, periods: 30},
		{limit: 10, period: 1500 * time.Millisecond, periods: 40},
		{limit: 5, period: 2 * time.Second, periods: 30},
		{limit: 50, period: 10 * time.Second, periods: 10},
		{limit: 1, period: 15 * time.Second, periods: 40},
		{limit: 3, period: time.Minute, periods: 10},
		{limit: 5000, period: time.Minute, periods: 2},
		{limit: 100, period: time.Hour, periods: 1},
	} {
		t.Run(fmt.Sprint(test.limit, " per ", test.period), func(t *testing.T) {
			if testing.Short() && !test.isShort {
				t.Skip("slow")
			}
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, test.limit, test.period, nil)
				var clients []*obedientClient
				for _, o := range obediences() {
					clients = append(clients, &obedientClient{obedience: o}, &obedientClient{obedience: o, stride: 1})
				}
				roundTrip := min(test.period/time.Duration(10*test.limit), 5*time.Millisecond)
				c.serve(clients, time.Duration(test.periods)*test.period, roundTrip)

				for _, client := range clients {
					ideal := test.limit * (test.periods + 1) // the full bucket, and its refills
					if client.isPaced {
						ideal -= test.limit
					}
					least := (9*ideal + 9) / 10
					if test.period == time.Second && test.limit < client.minPerSecond {
						least /= 2
					}
					what := fmt.Sprintf("%s, stride %d, with %d refused: admitted of %d", client.name, client.stride, client.refused, ideal)
					c.wantCount(what, client.admitted, least, ideal+2*test.limit+6)

					// A client that waits only after a refusal is refused once for each wait.
					if client.refused > 2*client.admitted {
						s.Errorf("%s: %d, want at most two refusals for each", what, client.admitted)
					}
				}
			})
		})
	}
}

// serve runs the clients for the given time. Each is a tenant of its own.
func (c *cluster) serve(clients []*obedientClient, d, roundTrip time.Duration) {
	for end := c.s.Now() + d; c.s.Now() < end; {
		next := end
		for i, client := range clients {
			if client.next <= c.s.Now() {
				node := c.App((client.admitted + client.refused) * client.stride % c.Len())
				r := get(ratelimit.Handler(node.limiter, as(fmt.Sprint(i)), succeed()), node.Clock().Now())
				if r.code == http.StatusOK {
					client.admitted++
				} else {
					client.refused++
				}
				jitter := time.Duration(c.s.Rand().Int64N(int64(roundTrip)))
				client.next = c.s.Now() + client.wait(r) + roundTrip/2 + jitter
			}
			next = min(next, client.next)
		}
		c.s.RunFor(next - c.s.Now())
	}
}

// A burst on one node is refused while tokens remain. Its client must neither wait for a full bucket nor retry immediately.
func TestObedientBurst(t *testing.T) {
	for _, o := range obediences() {
		if o.isPaced {
			continue
		}
		simulate(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 3, 100, time.Hour, nil)
			h := ratelimit.Handler(c.App(0).limiter, ratelimit.ByAddress, succeed())
			began, refused := s.Now(), 0
			for admitted := 0; admitted < 80 && refused < 10; {
				r := get(h, c.App(0).Clock().Now())
				if r.code == http.StatusOK {
					admitted++
				} else {
					refused++
				}
				s.RunFor(o.wait(r) + time.Millisecond)
			}
			c.wantCount(o.name+": refused", refused, 1, 2)
			c.wantCount(o.name+": simulated milliseconds", int((s.Now() - began).Milliseconds()), 0, 3000)
		})
	}
}
