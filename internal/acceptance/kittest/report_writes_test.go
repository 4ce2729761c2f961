package kittest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestReportTellsWhatWritesDid(t *testing.T) {
	put := func(s *gossiptest.Sim, m *market, value string, opts gossip.WriteOptions) {
		_ = m.Put(s.Context(), "k", []byte(value), &opts)
	}
	announce := func(s *gossiptest.Sim, m *market, value string) func() {
		withdraw, _ := m.Announce(s.Context(), "k", []byte(value))
		return withdraw
	}
	old := gossip.WriteOptions{Version: time.Unix(1000, 0)}
	for _, tt := range []struct {
		name, want, unwanted string
		do                   func(*gossiptest.Sim, *market)
	}{
		{"presence update", "room:a:ann:1 = '2'\n  earlier", "delet", func(s *gossiptest.Sim, m *market) {
			rooms, _ := presence.New(m.Gossip, "room", gossip.JSON[int](), nil)
			session, _ := rooms.Enter(s.Context(), "a", "ann", 1)
			_ = session.Update(s.Context(), 2)
		}},
		{"earlier announcement returns", "k = 'a'\n  earlier", "delet", func(s *gossiptest.Sim, m *market) {
			announce(s, m, "a")
			announce(s, m, "b")()
		}},
		{"last withdrawal", "k is deleted\n  earlier", "effect", func(s *gossiptest.Sim, m *market) { announce(s, m, "a")() }},
		{"release", "k is deleted\n  earlier", "effect", func(s *gossiptest.Sim, m *market) {
			announce(s, m, "a")
			_ = m.Release(s.Context(), "k")
		}},
		{"ephemeral", "k is deleted\n  earlier writes of these keys (1 of 1 ", "effect", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{Ephemeral: true, TTL: time.Second})
			s.RunFor(time.Second)
			_, _ = m.Leave(s.Context())
		}},
		{"old version", "k = 'a'\n*k: the write of 'b' had no effect", "earlier", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{})
			put(s, m, "b", old)
		}},
		{"old deletion", "k: the deletion had no effect", "deleted", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{})
			_ = m.Delete(s.Context(), "k", &old)
		}},
		{"needless repair", "k = 'a'\n", "delet", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{Version: time.Now(), Repair: true})
		}},
		{"repair", "k = 'b'\n  earlier", "queued", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{Version: time.Now().Add(time.Hour)})
			put(s, m, "b", gossip.WriteOptions{Version: time.Now(), Repair: true})
		}},
		{"not awaited", "k = 'a'\n", "queued", func(s *gossiptest.Sim, m *market) { put(s, m, "a", gossip.WriteOptions{NoWait: true}) }},
		{"queued", "k = 'a' (only queued)", "effect", func(s *gossiptest.Sim, m *market) {
			put(s, m, "a", gossip.WriteOptions{NoWait: true})
			s.FailNow()
		}},
		{"counter", "own share = 3\n", "effect", func(s *gossiptest.Sim, m *market) {
			m.orders.Add(1)
			m.orders.Add(2)
			s.RunFor(time.Second)
		}},
		{"limiter", "rate limiter api: a shutdown notice", "effect", func(s *gossiptest.Sim, m *market) {
			m.limiter.Allow("tenant")
			_ = m.Shutdown(s.Context())
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			report := checkReport(t, tt.want, func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *market { return newMarket(h, new(ledger)) })
				tt.do(s, c.App(0))
				s.Fail()
			})
			if writes, _, _ := strings.Cut(report, "replay:"); strings.Contains(writes, tt.unwanted) {
				t.Errorf("the report contains %q:\n%s", tt.unwanted, report)
			}
		})
	}
}

// The keys also resemble those of a rate limiter.
func TestReportShowsRefusedWrite(t *testing.T) {
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		g := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Limits.Infos = 16
			return nodetest.New(s, cfg)
		}).App(0)
		for i := range 20 {
			_ = g.AddInfo(fmt.Sprint("ratelimit:user:", 100+i), []byte("v"), 0)
		}
		s.RunFor(time.Second)
		s.Fail()
	})
	if want := "ratelimit:user:119: the write of `v` was refused: "; !strings.Contains(report, want) {
		t.Errorf("the report lacks %q:\n%s", want, report)
	}
}
