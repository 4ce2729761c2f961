package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// joining finds out when the node has joined its network. It belongs to the loop.
type joining struct {
	*loop
	waiting []*command // calls of WaitJoined
}

// check ends the calls of WaitCaughtUp once the node has caught up, and those of WaitJoined once it has also
// joined others, or nobody answers.
func (j *joining) check() {
	if !j.state.caughtUp && j.state.incarnation != 0 && j.core.Restored() && j.core.CaughtUp() {
		j.state.caughtUp = true
		j.linksChanged()
		j.publishStatus()
		close(j.g.caughtUp) // after publish: Status shows it before a caller returns
	}
	if len(j.waiting) == 0 {
		return
	}
	var r response
	switch {
	case j.state.caughtUp && j.state.hasLink():
		r.peers = 1
	case !j.core.Alone() || !j.core.Restored():
		return
	default:
		r.err = j.refusedByOthers()
	}
	j.calls.replyAll(j.waiting, r)
	j.waiting = nil
}

// linksChanged sets the end of joining: a ping period after the node has a link and has caught up.
// All that the peers hold has arrived by then. For these infos, Info.Known is their Age.
func (j *joining) linksChanged() {
	g := j.g
	if j.state.caughtUp && j.state.hasLink() && g.joinedAt.Load() == math.MaxInt64 {
		g.joinedAt.Store(g.lastInput.Load() + int64(g.cfg.Timers.Ping))
	}
}

// refusedByOthers returns why somebody refuses this node, which has no link, or nil if nobody does.
func (j *joining) refusedByOthers() error {
	for _, a := range j.isolation.failures() {
		for _, reason := range []error{transport.ErrUnauthorized, ErrUnauthorized, ErrOtherCluster, ErrVersion} {
			if errors.Is(a.Err, reason) {
				return fmt.Errorf("link to %v refused: %w", a.Addr, a.Err)
			}
		}
	}
	return nil
}

// isolation is a period in which the node has no link, though its resolvers name others or have not
// answered. It belongs to the loop.
type isolation struct {
	*loop

	since          int64         // Mono at which the period began; 0: the node is not isolated
	backoff        time.Duration // until the next warning
	warned         bool
	selfOnlyLogged bool // the log says that the resolvers lead to this node only
	warnTimer      *loopTimer
}

// A node without a link logs that after firstWarning. It repeats the warning at intervals that
// double, up to lastWarning.
const (
	firstWarning = 5 * time.Second
	lastWarning  = 5 * time.Minute
)

// maxLoggedAttempts is how many failed attempts one log line names.
const maxLoggedAttempts = 8

func (s *isolation) update() {
	linked := s.state.hasLink()
	isolated := s.state.running && !linked && s.resolvers.mayHaveOthers()
	switch {
	case isolated == (s.since != 0):
	case isolated:
		s.since, s.backoff = s.g.now().Mono, firstWarning
		s.warned, s.selfOnlyLogged = false, false
		if s.g.cfg.Logger != nil {
			s.warnTimer = s.after(s.backoff, s.warn)
		}
	default:
		s.warnTimer.stop()
		if s.warned && s.state.running {
			text := "node is no longer isolated"
			if !linked {
				text = "resolvers no longer return other nodes"
			}
			s.report(logEvent{level: slog.LevelInfo, text: text, unlimited: true, args: s.duration()})
		}
		s.since = 0
	}
}

func (s *isolation) duration() []any {
	return []any{"after", time.Duration(s.g.now().Mono - s.since).Round(time.Millisecond)}
}

// warn logs why the node has no link. If its resolvers lead to this node only, it may well
// be the first node: it logs that once, and not as a warning.
func (s *isolation) warn() {
	all := s.failures()
	isOther := func(a Attempt) bool { return !errors.Is(a.Err, errSelf) }
	others := len(all) == 0 || slices.ContainsFunc(all, isOther)
	if others || !s.selfOnlyLogged {
		var texts []string
		for _, a := range all[:min(len(all), maxLoggedAttempts)] {
			texts = append(texts, a.String())
		}
		e := logEvent{level: slog.LevelWarn, text: "no link to any peer", unlimited: true,
			args: append(s.duration(), "why", strings.Join(texts, "; "))}
		if more := len(all) - len(texts); more > 0 {
			e.args = append(e.args, "more", more)
		}
		if others {
			s.warned = true
		} else {
			s.selfOnlyLogged = true
			e.level, e.text = slog.LevelInfo, "the only seed is this node itself"
		}
		s.report(e)
	}
	s.backoff = min(2*s.backoff, lastWarning)
	s.warnTimer = s.after(s.backoff, s.warn)
}

// failures lists why the node has had no link since it was isolated, the most telling reasons first. Of equal
// ones, those of Resolvers come first, then those of addresses, the newest first.
func (s *isolation) failures() (all []Attempt) {
	since := s.since
	if since == 0 {
		return nil
	}
	now := s.g.now()
	add := func(a Attempt, mono int64, err error) {
		a.At, a.Why, a.Err = time.Unix(0, now.Wall-(now.Mono-mono)), reasonText(err), err
		all = append(all, a)
	}
	for _, r := range s.resolvers.all {
		switch {
		case r.lastErr != nil:
			add(Attempt{Resolver: r.name}, r.returnedAt, r.lastErr)
		case !r.succeeded:
			add(Attempt{Resolver: r.name}, since, errNoResponseYet)
		}
	}
	for _, a := range slices.Backward(s.attempts.all) {
		if a.at >= since-int64(time.Second) { // what has ended the last link counts, too
			add(Attempt{Addr: a.addr}, a.at, a.err)
		}
	}
	slices.SortStableFunc(all, func(a, b Attempt) int { return cmp.Compare(failureRank(a.Err), failureRank(b.Err)) })
	return all
}

// failureRank returns how little err says about why there is no link: 0 if it has a reason, 1 if nobody answers,
// 2 if the address is that of this node.
func failureRank(err error) int {
	switch {
	case errors.Is(err, errSelf):
		return 2
	case unreachable(err):
		return 1
	}
	return 0
}

// maxAttempts is how many addresses a node remembers the last attempt for.
const maxAttempts = 64

// attempts has the last attempt for each address. It belongs to the loop.
type attempts struct {
	*loop
	all []attempt // the newest at the end
}

type attempt struct {
	addr transport.Addr
	at   int64 // Mono
	err  error
}

func (a *attempts) find(addr transport.Addr) int {
	return slices.IndexFunc(a.all, func(x attempt) bool { return x.addr == addr })
}

// begin records that addr is being dialled. An earlier result for addr stays until there is a
// new one, unless it is older than the loss of the last link.
func (a *attempts) begin(addr transport.Addr) {
	if i := a.find(addr); i < 0 || a.all[i].at < a.isolation.since {
		a.record(addr, errNoResponseYet)
	}
}

func (a *attempts) record(addr transport.Addr, err error) {
	if i := a.find(addr); i >= 0 {
		a.all = slices.Delete(a.all, i, i+1)
	} else if len(a.all) == maxAttempts {
		a.all = slices.Delete(a.all, 0, 1)
	}
	a.all = append(a.all, attempt{addr, a.g.lastInput.Load(), err})
	if a.isolation.since != 0 {
		a.publishStatus()
	}
}

func (a *attempts) last(addr transport.Addr) error {
	if i := a.find(addr); i >= 0 {
		return a.all[i].err
	}
	return nil
}
