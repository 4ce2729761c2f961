package gossip

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"
)

// isolation is a period in which the node has no link, though its resolvers name others or have not
// answered. It belongs to the loop.
type isolation struct {
	*loop

	since          int64         // Mono at which the period began; 0: the node is not isolated
	pause          time.Duration // until the next warning
	warned         bool
	selfOnlyLogged bool // the log says that the resolvers lead to this node only
	alarm          *alarm
}

// maxLoggedAttempts is how many failed attempts one log line names.
const maxLoggedAttempts = 8

func (s *isolation) update() {
	linked := s.state.hasLink()
	isolated := s.state.running && !linked && s.resolvers.mayHaveOthers()
	switch {
	case isolated == (s.since != 0):
	case isolated:
		s.since, s.pause = s.g.now().Mono, firstWarning
		s.warned, s.selfOnlyLogged = false, false
		if s.g.cfg.Logger != nil {
			s.alarm = s.after(s.pause, s.warn)
		}
	default:
		s.alarm.stop()
		if s.warned && s.state.running {
			text := "linked to a peer after all"
			if !linked {
				text = "nobody to link to any more"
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
			e.level, e.text = slog.LevelInfo, "resolvers lead to this node only"
		}
		s.report(e)
	}
	s.pause = min(2*s.pause, lastWarning)
	s.alarm = s.after(s.pause, s.warn)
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
			add(Attempt{Resolver: r.name}, r.answeredAt, r.lastErr)
		case !r.answered:
			add(Attempt{Resolver: r.name}, since, errNoAnswerYet)
		}
	}
	for _, a := range slices.Backward(s.attempts.all) {
		if a.at >= since-int64(time.Second) { // what has ended the last link counts, too
			add(Attempt{Addr: a.addr}, a.at, a.err)
		}
	}
	slices.SortStableFunc(all, func(a, b Attempt) int { return cmp.Compare(silence(a.Err), silence(b.Err)) })
	return all
}

// silence returns how little err says about why there is no link: 0 if it has a reason, 1 if nobody answers,
// 2 if the address is that of this node.
func silence(err error) int {
	switch {
	case errors.Is(err, errSelf):
		return 2
	case unreachable(err):
		return 1
	}
	return 0
}
