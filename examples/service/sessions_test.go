package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

const (
	sessionIdle     = 30 * time.Second
	sessionLifetime = 100 * time.Second
	sessionHosts    = 3
)

// A sessionDesign is a way to keep sessions in entries.
type sessionDesign interface {
	set(ctx context.Context, id string, value []byte) error
	use(ctx context.Context, id string) ([]byte, error)
	end(ctx context.Context, id string) error
}

func sessionRecipe(g *gossip.Gossip) sessionDesign {
	return sessionStore{g, sessionIdle, sessionLifetime}
}

// oneKeySessions extends a session by writing its value again.
type oneKeySessions struct{ sessionStore }

func sessionsWithOneKey(g *gossip.Gossip) sessionDesign { return oneKeySessions{sessionStore{node: g}} }

func (s oneKeySessions) set(ctx context.Context, id string, value []byte) error {
	return s.node.Put(ctx, "session:"+id, value, &gossip.WriteOptions{TTL: sessionIdle})
}

func (s oneKeySessions) use(ctx context.Context, id string) ([]byte, error) {
	value, err := s.node.GetInfo("session:" + id)
	if err != nil {
		return nil, err
	}
	return value, s.set(ctx, id, value)
}

// A sessionModel runs a design on a cluster, and judges each answer by the requests so far. It knows nothing about keys.
type sessionModel struct {
	s        *gossiptest.Sim
	design   func(*gossip.Gossip) sessionDesign
	cluster  *gossiptest.Cluster[*gossip.Gossip]
	sessions map[string]*sessionHistory
	isSplit  bool     // whether a node may have missed requests
	wrong    []string // the answers that the model does not allow
}

type sessionHistory struct {
	values        []string // all that were set, in order
	isEnded       bool     // whether the session was ended after it was last set
	setAt, usedAt time.Duration
}

func newSessionModel(s *gossiptest.Sim, design func(*gossip.Gossip) sessionDesign) *sessionModel {
	m := &sessionModel{s: s, design: design, sessions: make(map[string]*sessionHistory)}
	m.cluster = gossiptest.NewCluster(s, sessionHosts, func(h *gossiptest.Host) *gossip.Gossip {
		cfg := h.Config()
		cfg.Store, cfg.KeepInfos = h.Store(), []string{"session:", "seen:"}
		g, err := gossip.New(cfg)
		if err != nil {
			s.Fatal(err)
		}
		return g
	})
	s.RunFor(3 * time.Second)
	return m
}

func (m *sessionModel) must(err error) {
	m.s.Helper()
	if err != nil {
		m.s.Fatal(err)
	}
}

// pause gives a request the time to reach the connected nodes.
func (m *sessionModel) pause() { m.s.RunFor(500 * time.Millisecond) }

func (m *sessionModel) set(host int, id string) {
	if m.sessions[id] == nil {
		m.sessions[id] = new(sessionHistory)
	}
	h := m.sessions[id]
	value := fmt.Sprint(id, "/", len(h.values))
	*h = sessionHistory{values: append(h.values, value), setAt: m.s.Now(), usedAt: m.s.Now()}
	m.must(m.design(m.cluster.App(host)).set(m.s.Context(), id, []byte(value)))
	m.pause()
}

func (m *sessionModel) end(host int, id string) {
	m.sessions[id].isEnded = true
	m.must(m.design(m.cluster.App(host)).end(m.s.Context(), id))
	m.pause()
}

// use reports whether the host has accepted the request.
func (m *sessionModel) use(host int, id string) (isAccepted bool) {
	const slack = time.Second // for the time that a write spends in transit
	h, now := m.sessions[id], m.s.Now()
	value, err := m.design(m.cluster.App(host)).use(m.s.Context(), id)
	if !errors.Is(err, gossip.ErrNotFound) {
		m.must(err)
	}
	isAccepted = err == nil

	isDue := now-h.usedAt < sessionIdle*2/3-slack && now-h.setAt < sessionLifetime-slack && !h.isEnded
	isOver := now-h.usedAt > sessionIdle+slack || now-h.setAt > sessionLifetime+slack
	var problem string
	switch {
	case isAccepted && isOver:
		problem = "is accepted too late"
	case isAccepted && !slices.Contains(h.values, string(value)):
		problem = "has a value that it was never given"
	case m.isSplit:
	case isAccepted && h.isEnded:
		problem = "is accepted after its end"
	case isAccepted && string(value) != h.values[len(h.values)-1]:
		problem = "has a value that was replaced"
	case !isAccepted && isDue:
		problem = "is refused too early"
	}
	if problem != "" {
		m.wrong = append(m.wrong, fmt.Sprintf("n%d: session %s %s", host, id, problem))
	}

	if isAccepted {
		h.usedAt = now
	}
	m.pause()
	return isAccepted
}

func (m *sessionModel) split(host int) {
	m.isSplit = true
	m.cluster.Partition(host)
}

func (m *sessionModel) heal() {
	m.cluster.Heal()
	for host := range sessionHosts { // The nodes may agree on the sessions before they have found each other.
		m.must(m.cluster.App(host).Put(m.s.Context(), fmt.Sprint("healed:", host), nil, nil))
	}
	m.cluster.ConvergedFor(2*time.Second, 2*time.Minute, func(g *gossip.Gossip) (entries []string) {
		for _, prefix := range []string{"healed:", "session:", "seen:"} {
			for key, info := range g.Infos(prefix) {
				entries = append(entries, fmt.Sprint(key, " ", info.Stamp.UnixNano()))
			}
		}
		return entries
	})
	m.isSplit = false
}

func TestSessionsUnderPartitionsAndCrashes(t *testing.T) {
	seeds, rounds := 4, 3
	if testing.Short() {
		seeds, rounds = 1, 1
	}
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		const sessions = 16
		m, random := newSessionModel(s, sessionRecipe), s.Rand()
		for i := range sessions {
			m.set(i%sessionHosts, fmt.Sprint(i))
		}
		answers := make(map[bool]int)
		requests := func(n int) {
			for range n { // Some sessions are busy, and others are used about once per idle timeout.
				host, id := random.IntN(sessionHosts), fmt.Sprint(random.IntN(1+random.IntN(sessions)))
				switch random.IntN(20) {
				case 0:
					m.end(host, id)
				case 1, 2:
					m.set(host, id)
				default:
					answers[m.use(host, id)]++
				}
			}
		}
		for range rounds {
			m.split(random.IntN(sessionHosts))
			requests(random.IntN(60))
			host := random.IntN(sessionHosts)
			m.must(m.cluster.App(host).WaitStored(s.Context()))
			m.cluster.Crash(host)
			m.cluster.Start(host)
			requests(random.IntN(60))
			m.heal()
			for i := range sessions {
				m.use(random.IntN(sessionHosts), fmt.Sprint(i))
			}
			requests(60)
		}
		for _, wrong := range m.wrong {
			s.Error(wrong)
		}
		s.Sometimes("requests are both accepted and refused", len(answers) == 2)
	})
}

// A node that is cut off goes on extending two sessions, of which one has been ended and the other has a new value.
func TestSessionRequestUndoesNothing(t *testing.T) {
	for _, test := range []struct {
		name   string
		design func(*gossip.Gossip) sessionDesign
		want   []string
	}{
		{"recipe", sessionRecipe, nil},
		{"one key", sessionsWithOneKey, []string{"n1: session a is accepted after its end", "n1: session b has a value that was replaced"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				m := newSessionModel(s, test.design)
				m.set(0, "a")
				m.set(0, "b")
				m.split(0)
				m.end(1, "a")
				m.set(1, "b")
				s.RunFor(sessionIdle / 2)
				m.use(0, "a")
				m.use(0, "b")
				m.heal()
				m.use(1, "a")
				m.use(1, "b")
				if !slices.Equal(m.wrong, test.want) {
					s.Errorf("the wrong answers are %q, want %q", m.wrong, test.want)
				}
			})
		})
	}
}

// Each session gets a request at another age, and a second one shortly before two thirds of the idle timeout have passed again.
func TestSessionLastsAfterRequestAtAnyAge(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		m := newSessionModel(s, sessionRecipe)
		for age := 9 * time.Second; age < sessionIdle; age += 5 * time.Second {
			id := age.String()
			m.set(0, id)
			s.RunFor(age - time.Second)
			m.use(1, id)
			s.RunFor(sessionIdle*2/3 - 2*time.Second)
			m.use(2, id)
		}
		if m.wrong != nil {
			s.Errorf("the wrong answers are %q, want none", m.wrong)
		}
	})
}

func TestBusySessionWritesRarelyUntilItsLifetimeEnds(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		m := newSessionModel(s, sessionRecipe)
		m.set(0, "a")
		stamps := make(map[int64]bool)
		for i := 0; m.wrong == nil && m.use(i%sessionHosts, "a"); i++ {
			for _, info := range m.cluster.App(0).Infos("seen:") {
				stamps[info.Stamp.UnixNano()] = true
			}
		}
		if most := int(3*sessionLifetime/sessionIdle) + 1; m.wrong != nil || len(stamps) > most {
			s.Errorf("the session was extended %d times with the wrong answers %q, want at most %d and none", len(stamps), m.wrong, most)
		}
	})
}

// TestSessionCaveats shows the two cases that docs/patterns.md warns of.
func TestSessionCaveats(t *testing.T) {
	t.Run("a request with the old value extends the new one", func(t *testing.T) {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			m := newSessionModel(s, sessionRecipe)
			m.set(0, "a")
			m.split(0)
			m.set(1, "a")
			for range 3 {
				s.RunFor(sessionIdle / 2)
				m.use(0, "a")
			}
			m.heal()
			if !m.use(1, "a") || m.wrong != nil {
				s.Errorf("the new value is not in use; the wrong answers are %q", m.wrong)
			}
		})
	})
	t.Run("a slow clock ends a session early", func(t *testing.T) {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			m := newSessionModel(s, sessionRecipe)
			m.set(0, "a")
			m.split(0)
			s.Impose(fault.Fault{Kind: fault.Clock, Nodes: []int{0}, Amount: -20})
			s.RunFor(10 * time.Second)
			m.use(1, "a")
			s.RunFor(15 * time.Second)
			m.use(0, "a") // The timestamp of this extension is the older one.
			m.heal()
			s.RunFor(m.sessions["a"].usedAt + 18*time.Second - s.Now())
			m.use(1, "a")
			if want := []string{"n1: session a is refused too early"}; !slices.Equal(m.wrong, want) {
				s.Errorf("the wrong answers are %q, want %q", m.wrong, want)
			}
		})
	})
}
