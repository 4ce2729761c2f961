package networktest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// keepingUp returns an error if any of the nodes reports lag.
func keepingUp(all ...*server) error {
	for _, p := range all {
		if lag := p.Status().Lag; lag != (gossip.Lag{}) {
			return fmt.Errorf("node %d reports lag %+v", p.id, lag)
		}
	}
	return nil
}

// neverBehind fails the test if any of the nodes has ever logged lag.
func neverBehind(t *gossiptest.Sim, all ...*server) {
	t.Helper()
	for _, p := range all {
		if strings.Contains(p.log.String(), "behind its peers") {
			t.Errorf("node %d logged lag:\n%s", p.id, p.log.String())
		}
	}
}

// wantVerdict checks that the verdict of the live page, with its details, contains each of the texts.
func (p *server) wantVerdict(t *gossiptest.Sim, texts ...string) {
	t.Helper()
	r, w := httptest.NewRequest(http.MethodGet, "http://localhost/state.json", nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:5000"
	inspect.Handler(p.Gossip, &inspect.Options{Private: true}).ServeHTTP(w, r)
	var state struct{ Verdict json.RawMessage }
	must(t, json.Unmarshal(w.Body.Bytes(), &state))
	for _, text := range texts {
		if !strings.Contains(string(state.Verdict), text) {
			t.Errorf("the verdict of node %d is %s, want %q in it", p.id, state.Verdict, text)
		}
	}
}

// TestLagOnAPathThatDropsLargePackets checks that a node whose handshakes succeed, but which receives no data, reports
// that without interruption. Its peers may miss its writes too.
func TestLagOnAPathThatDropsLargePackets(t *testing.T) {
	for _, c := range []struct {
		name            string
		origins, behind int
	}{
		{"few origins", 0, 1},
		{"version vector larger than a packet", 40, 1},
		{"two nodes behind the path", 40, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.grow(1, 4)
				for i := range c.origins { // each restart adds an origin
					s.restart(4)
					s.all[4].put(t, fmt.Sprint("run:", i), "yes")
				}
				behind := s.grow(5, 4+c.behind)
				all, p := s.running(), behind[0]
				repair := t.Impose(fault.Fault{Kind: fault.MTU, Nodes: between(1, 4), To: between(5, 4+c.behind), Amount: 500})
				began, value := time.Now(), strings.Repeat("x", 5000)
				all[0].put(t, "routes", value)
				within(t, time.Minute, "the stall is reported", func() error {
					if lag := p.Status().Lag; !lag.Stalled {
						return fmt.Errorf("lag is %+v", lag)
					}
					return nil
				})
				since := p.Status().Lag.Since
				if since.Before(began) {
					t.Errorf("Since is %v before the write", began.Sub(since))
				}
				for range 70 {
					t.RunFor(time.Second)
					if st := p.Status(); !st.Lag.Stalled || st.Lag.Since != since || !hook.Of(p).IsCaughtUp() {
						t.Fatalf("after %v: Lag = %+v, CaughtUp = %v, want a stall since %v, and true", time.Since(began), st.Lag, hook.Of(p).IsCaughtUp(), since)
					}
					if lag := p.Status().Lag; c.origins == 0 && (lag.Writes == 0 || lag.Peer == 0) {
						t.Fatalf("after %v: Lag = %+v, want the number of writes and a peer that has them", time.Since(began), lag)
					}
					for _, other := range all[:4] {
						if lag := other.Status().Lag; !lag.Since.IsZero() && lag.Writes == 0 {
							t.Fatalf("node %d reports lag %+v, but is not known to be missing anything", other.id, lag)
						}
					}
				}
				p.wantVerdict(t, "is not advancing", "behind for 1 min")
				if n := strings.Count(p.log.String(), "is not advancing"); n != 2 {
					t.Errorf("got %d warnings, want 2: at once, and after a minute", n)
				}

				repair()
				within(t, 2*time.Minute, "the value arrives", func() error { return have("routes", value, all...) })
				within(t, 20*time.Second, "the lag ends", func() error { return keepingUp(all...) })
				t.RunFor(time.Second)
				if n := strings.Count(p.log.String(), "no longer behind"); n != 1 {
					t.Errorf("the recovery was logged %d times, want once", n)
				}
			})
		})
	}
}

func TestNoLagUnderSteadyWritesOrAShortBurst(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.rate = 20 * mbit
		s.setLatency(40 * time.Millisecond)
		all, n := s.grow(1, 4), 0
		stop := every(30*time.Millisecond, func() {
			n++
			_ = all[n%len(all)].AddInfo(fmt.Sprint("load:", n%50), []byte(fmt.Sprint(n)), 0)
		})
		t.RunFor(10 * time.Second)
		must(t, all[0].fill("burst:", 100, 10_000, 0))
		t.RunFor(10 * time.Second)
		stop()
		neverBehind(t, all...)
	})
}

// TestLagOnASlowLine follows a node that joins over a slow line, and later falls behind a writer that then crashes.
func TestLagOnASlowLine(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		writer := s.grow(1, 1)[0]
		must(t, writer.fill("row:", 400, 10_000, 0)) // takes 16 s on the line
		s.rate = 2 * mbit
		p := s.start(2)
		for left := uint64(500); left > 150; {
			t.RunFor(3 * time.Second)
			st := p.Status()
			if hook.Of(p).IsCaughtUp() || st.Lag.Stalled || st.Lag.Writes == 0 || st.Lag.Writes >= left {
				t.Fatalf("CaughtUp = %v, Lag = %+v, want a joining node with fewer than %d writes to go", hook.Of(p).IsCaughtUp(), st.Lag, left)
			}
			left = st.Lag.Writes
			p.wantVerdict(t, "still catching up", "Writes still to arrive")
		}
		t.RunFor(20 * time.Second)
		must(t, keepingUp(p, writer))

		must(t, writer.fill("more:", 1000, 10_000, 0))
		t.RunFor(10 * time.Second)
		if st := p.Status(); !hook.Of(p).IsConnected() || !hook.Of(p).IsCaughtUp() || st.Lag.Since.IsZero() || st.Lag.Stalled || st.Lag.Peer != 1 {
			t.Errorf("IsConnected = %v, CaughtUp = %v, Lag = %+v, want a ready node that is behind and advancing", hook.Of(p).IsConnected(), hook.Of(p).IsCaughtUp(), st.Lag)
		}
		p.wantVerdict(t, "is behind its peers and is catching up", "Missing writes: at least")
		if log := p.log.String(); !strings.Contains(log, "this node is behind its peers and is catching up; the named peer has") {
			t.Errorf("the log does not say which node is behind:\n%s", log)
		}
		neverBehind(t, writer)
		s.kill(writer)
		within(t, 30*time.Second, "the lag ends with the only node that had the writes", func() error { return keepingUp(p) })
	})
}

// TestLargeValuesInTransitAreNoStall sends values of which each takes longer to arrive than a node waits for progress. Their
// fragments count as progress.
func TestLargeValuesInTransitAreNoStall(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		writer := s.grow(1, 1)[0]
		s.rate = mbit / 4
		p := s.start(2)
		t.RunFor(10 * time.Second)
		must(t, writer.fill("large:", 4, 500_000, 0)) // each takes 16 s on the line
		wasBehind := false
		for second := range 80 {
			t.RunFor(time.Second)
			lag := p.Status().Lag
			if lag.Stalled {
				t.Fatalf("after %d s, Lag = %+v, want a node that is advancing", second+1, lag)
			}
			wasBehind = wasBehind || !lag.Since.IsZero()
		}
		if !wasBehind {
			t.Error("the node has never reported lag")
		}
	})
}

func TestWithheldEntriesAreReported(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(id int, c *gossip.Config) { c.Limits.Value = 40_000 / id }
		all := s.grow(1, 2)
		for _, c := range []struct{ size, want int }{{30_000, 1}, {10, 0}} {
			all[0].put(t, "state", strings.Repeat("x", c.size))
			t.RunFor(30 * time.Second)
			if got := all[1].Status().Withheld; got != c.want {
				t.Errorf("after a write of %d bytes, Withheld = %d, want %d", c.size, got, c.want)
			}
			if c.want > 0 {
				all[1].wantVerdict(t, "missing 1 entry because of size limits")
			}
		}
		neverBehind(t, all...)
	})
}

// TestProgressEndsWithCatchingUp checks that a node stops showing its progress as soon as it has caught up, rather than
// at its next check for lag.
func TestProgressEndsWithCatchingUp(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		must(t, s.grow(1, 1)[0].fill("row:", 60, 10_000, 0)) // takes 2.4 s on the line
		t.RunFor(10 * time.Second)                           // the first node catches up
		s.rate = 2 * mbit
		p := s.start(2)
		within(t, 5*time.Second, "the node catches up", func() error {
			if st := p.Status(); !hook.Of(p).IsCaughtUp() {
				return fmt.Errorf("lag is %+v", st.Lag)
			}
			return nil
		})
		must(t, keepingUp(p))
	})
}
