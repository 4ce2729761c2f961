package calls_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// slowMembers is a Querier whose member i answers after i seconds. Its last member has failed.
type slowMembers struct {
	size           int
	lacking        gossip.NodeID // the member without a handler, if any
	calls, running atomic.Int64
}

func (q *slowMembers) Members() []members.Member {
	all := make([]members.Member, q.size+1)
	for i := range all {
		all[i].NodeID = gossip.NodeID(i + 1)
	}
	all[q.size].State = members.StateFailed
	return all
}

func (q *slowMembers) Call(ctx context.Context, to gossip.NodeID, _ string, request []byte) ([]byte, error) {
	q.calls.Add(1)
	if to == q.lacking {
		return nil, calls.ErrNoHandler
	}
	q.running.Add(1)
	defer q.running.Add(-1)
	select {
	case <-time.After(time.Duration(to) * time.Second):
		return request, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// missing formats the members that err lists, with a question mark after those whose handler may have run.
func missing(err error) string {
	q, ok := errors.AsType[*calls.QueryError](err)
	if !ok {
		return fmt.Sprint(err)
	}
	var b strings.Builder
	for _, e := range q.Missing {
		fmt.Fprint(&b, uint64(e.NodeID), map[bool]string{true: "? ", false: " "}[e.MayHaveRun])
	}
	return fmt.Sprint(b.String(), "of ", q.Members)
}

func TestQuery(t *testing.T) {
	for _, tt := range []struct {
		name      string
		opts      calls.QueryOptions
		timeout   time.Duration
		stopAfter int
		lacking   gossip.NodeID
		answers   string // ID@time
		missing   string
		cause     error
	}{
		{name: "all", answers: "1@1s 2@2s 3@3s 4@4s 5@5s", missing: "<nil>"},
		{name: "filter", opts: calls.QueryOptions{Filter: func(m members.Member) bool { return m.NodeID%2 == 0 }},
			answers: "2@2s 4@4s", missing: "<nil>"},
		{name: "concurrency", opts: calls.QueryOptions{Concurrency: 2},
			answers: "1@1s 2@2s 3@4s 4@6s 5@9s", missing: "<nil>"},
		{name: "deadline", opts: calls.QueryOptions{Concurrency: 2}, timeout: 2500 * time.Millisecond,
			answers: "1@1s 2@2s", missing: "3? 4? 5 of 5", cause: context.DeadlineExceeded},
		{name: "break", opts: calls.QueryOptions{Concurrency: 3}, stopAfter: 1,
			answers: "1@1s", missing: "<nil>"},
		{name: "break after a failure", lacking: 1, stopAfter: 1,
			answers: "2@2s", missing: "1 of 5", cause: calls.ErrNoHandler},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(tt.timeout, time.Hour))
				defer cancel()
				cluster, began := &slowMembers{size: 5, lacking: tt.lacking}, time.Now()
				q := echo.Query(ctx, cluster, "hi", &tt.opts)
				var answers []string
				for m, resp := range q.Answers() {
					answers = append(answers, fmt.Sprintf("%d@%v", m.NodeID, time.Since(began)))
					if resp != "hi" {
						t.Errorf("%v answered %q", m, resp)
					}
					if len(answers) == tt.stopAfter {
						break
					}
				}
				made := cluster.calls.Load()
				if got := strings.Join(answers, " "); got != tt.answers {
					t.Errorf("answers = %s, want %s", got, tt.answers)
				}
				if err := q.Wait(); missing(err) != tt.missing || !errors.Is(err, tt.cause) {
					t.Errorf("Wait = %s (%v), want %s because of %v", missing(err), err, tt.missing, tt.cause)
				}
				if running, more := cluster.running.Load(), cluster.calls.Load()-made; running != 0 || more != 0 {
					t.Errorf("%d calls outlived the loop, and Wait made %d more", running, more)
				}
			})
		})
	}
}

func TestInvalidQueryAsksNobody(t *testing.T) {
	cluster := &slowMembers{size: 3}
	err := echo.Query(t.Context(), cluster, strings.Repeat("x", calls.MaxPayload), nil).Wait()
	if !errors.Is(err, gossip.ErrTooLarge) {
		t.Errorf("Wait = %v, want ErrTooLarge", err)
	}
	err = echo.Query(t.Context(), cluster, "", &calls.QueryOptions{Concurrency: -1}).Wait()
	if !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("Wait = %v, want ErrConfig", err)
	}
	if got := cluster.calls.Load(); got != 0 {
		t.Errorf("%d calls were made", got)
	}
}

func TestQuerySaysWhoDidNotAnswer(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 6, func(host int, cfg *gossip.Config) { cfg.DialOnly = host == 5 })
		c.Crash(4)
		s.RunFor(20 * time.Second)
		c.Crash(3)
		c.App(2).Unhandle("echo")
		q := echo.Query(s.Context(), c.App(0), "", nil)
		var names []string
		for m := range q.Answers() {
			names = append(names, m.Name)
		}
		err := q.Wait()
		slices.Sort(names)
		if !slices.Equal(names, []string{"n0", "n1", "n5"}) || missing(err) != "3 4 of 5" {
			s.Fatalf("%v answered, and Wait = %v", names, err)
		}
		for i, want := range []error{calls.ErrNoHandler, calls.ErrUnreachable} {
			wantError(s, err.(*calls.QueryError).Missing[i], want, false)
		}
	})
}

// The network counts the bytes, so the figures include the gossip that happens during the query.
func TestQueryCostIsLinear(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	perMember := map[int]uint64{}
	for _, size := range []int{10, 40} {
		simulate(t, func(s *gossiptest.Sim) {
			s.SkipCheck()
			c := newCluster(s, size, nil)
			s.RunFor(5 * time.Second)
			cost := func() (bytes uint64) {
				ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
				defer cancel()
				for i := range size {
					bytes -= s.Usage(i).Bytes
				}
				must(s, echo.Query(ctx, c.App(0), strings.Repeat("x", 98), nil).Wait()) // 100 bytes each way
				for i := range size {
					bytes += s.Usage(i).Bytes
				}
				return bytes
			}
			first, second := cost(), cost()
			t.Logf("%d nodes: %d bytes, or %d with the handshakes", size, second, first)
			perMember[size] = second / uint64(size-1)
			if second > 16_200 {
				s.Errorf("a query of %d nodes cost %d bytes, want at most 16,200", size, second)
			}
		})
	}
	if small, large := perMember[10], perMember[40]; small < 200 || large > small*11/10 {
		t.Errorf("a member costs %d bytes at 10 nodes and %d at 40, want the same", small, large)
	}
}

// Every node calls every other one at the same instant, so each gets more connections than it allows for gossip.
func TestCallsDoNotDisturbGossip(t *testing.T) {
	if testing.Short() {
		t.Skip("opens 1,560 connections")
	}
	const size = 40
	simulate(t, func(s *gossiptest.Sim) {
		s.SkipCheck()
		var logged nodetest.Log
		c := newCluster(s, size, func(_ int, cfg *gossip.Config) {
			cfg.MaxPeers, cfg.Logger = 3, logged.Logger(slog.LevelInfo)
		})
		s.RunFor(30 * time.Second)
		links := func() (all []string) {
			for i := range size {
				all = append(all, fmt.Sprint(c.App(i).Incoming(), c.App(i).Outgoing()))
			}
			return all
		}
		before, records := links(), logged.Count("")
		// The delay makes all connections wait for their Hello together, while they still look like gossip links.
		restore := s.Rule(func(*gossiptest.Packet) gossiptest.Verdict {
			return gossiptest.Verdict{Late: 20 * time.Millisecond}
		})
		results := make(chan error, size)
		for i := range size {
			go func() { results <- echo.Query(s.Context(), c.App(i), "", nil).Wait() }()
		}
		s.RunFor(100 * time.Millisecond)
		restore()
		s.RunFor(3 * time.Second)
		for i := range size {
			must(s, received(results))
			if got := c.App(i).Stats(); got.Incoming != size-1 || got.Handled != size {
				s.Errorf("host %d has the stats %+v", i, got)
			}
			if got := c.App(i).Gossip.Stats().AcceptsDropped; got != 0 {
				s.Errorf("host %d closed %d connections during their handshake", i, got)
			}
		}
		s.RunFor(35 * time.Second)
		if after := links(); !slices.Equal(after, before) || logged.Count("") != records {
			s.Errorf("%d records were logged, and the links changed from %v to %v",
				logged.Count("")-records, before, after)
		}
	})
}

// A badClient is a Querier whose Call makes a mistake for member 1.
type badClient struct {
	*slowMembers
	mistake func() error
}

func (q badClient) Call(_ context.Context, to gossip.NodeID, _ string, request []byte) ([]byte, error) {
	if to == 1 {
		return nil, q.mistake()
	}
	return request, nil
}

func TestQueryNamesMistakeOfClient(t *testing.T) {
	for _, m := range nodetest.Mistakes() {
		t.Run(m.Name, func(t *testing.T) {
			err := echo.Query(t.Context(), badClient{&slowMembers{size: 3}, m.Make}, "", nil).Wait()
			m.Want(t, "Client.Call", err)
			if got, want := missing(err), "1? of 3"; got != want {
				t.Errorf("the missing members are %q, want %q", got, want)
			}
		})
	}
}
