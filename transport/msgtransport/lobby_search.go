package msgtransport

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

// A search is a dial of "*" that is waiting for a node to answer.
type search struct {
	answers chan string // the names of those that have
}

// offer passes an answer to the search, without blocking.
func (s *search) offer(name string) {
	select {
	case s.answers <- name:
	default:
	}
}

// dialAny opens a stream to any other node that has dialed "*". If none answers although the lobby works, the stream leads to this
// node itself, as it would behind a load balancer. A node does not take that for proof that its cluster is new. The caller holds e.mu,
// which dialAny releases while it waits.
func (e *endpoint) dialAny(ctx context.Context) (net.Conn, error) {
	start := e.now()
	if e.lobby == nil {
		e.lobby = newLobby(e, start)
	}
	l, node := e.lobby, plugin.SearchOf(ctx)
	l.node, l.avoidUntil = node, start+avoidFor
	endAt := start + e.answerTimeout()*7/8
	if node.Timeout > 0 {
		endAt = min(endAt, start+node.Timeout*7/10) // leaves time for a handshake
	}

	for {
		name, err := l.search(ctx, node.IsRoutine, endAt)
		switch {
		case err != nil:
			return nil, err
		case name == "" && node.IsHidden:
			return nil, nobodyError{}
		case name == "":
			name = e.addr.String()
		}
		l.last = name

		// The node may have stopped since it answered, as the old ones do in a rolling update. A slow answer shows a slow broker.
		opening, cancel := context.WithTimeout(ctx, 4*max(l.patience(), e.now()-start))
		c, err := e.open(opening, name)
		cancel()
		switch {
		case err == nil:
			if node.IsHidden {
				l.stopListening() // it could not answer the calls of others
			}
			node.Found(name)
			return c, nil
		case err != context.DeadlineExceeded || ctx.Err() != nil:
			return nil, err
		case e.now() >= endAt:
			return nil, unansweredError(name)
		}
	}
}

// search returns the name of another node that has answered by endAt, or "" if no node has. A routine search only makes sure
// that some node listens.
func (l *lobby) search(ctx context.Context, isRoutine bool, endAt instant) (string, error) {
	e, now := l.e, l.e.now()
	switch {
	case !e.session.isUp:
	case l.isAlone: // the listener would have heard any newcomer
		return "", nil
	case isRoutine:
		l.survey(now)
		l.update(now)
		return e.addr.String(), nil
	}

	s := &search{answers: make(chan string, maxRecent)}
	l.searches = append(l.searches, s)
	defer func() { l.searches = slices.DeleteFunc(l.searches, func(x *search) bool { return x == s }) }()
	l.survey(now)
	l.update(now)

	timer := time.NewTimer(endAt - now)
	defer timer.Stop()
	var fallback, refuser string
	for {
		var name string
		var err error
		e.mu.Unlock()
		select {
		case name = <-s.answers:
		case <-timer.C:
		case <-ctx.Done():
			err = ctx.Err()
		case <-e.ctx.Done():
			err = net.ErrClosed
		}
		e.mu.Lock()

		switch {
		case err != nil:
			return "", err
		case name == "" && fallback == "":
			return "", l.concludeSearch(refuser)
		case name == "":
			return fallback, nil
		case l.avoids(name, e.now()):
			refuser = name
		case name != l.last:
			return name, nil
		case fallback == "": // the previous node may be stuck, so wait a moment for another one
			fallback = name
			timer.Reset(e.firstTimeout() / 2)
		}
	}
}

// concludeSearch returns why a search has found no node, or nil if there seems to be none. The argument is an avoided node that has
// answered, or "".
func (l *lobby) concludeSearch(refuser string) error {
	switch {
	case l.e.outage != nil:
		return l.e.outageError()
	case refuser != "":
		return fmt.Errorf("only nodes that have refused this one answer through the broker, such as %q", refuser)
	case l.listener != nil && l.listener.hasEcho:
		l.isAlone = true
		return nil
	case l.attempts.err != nil:
		return flatten(fmt.Errorf("%w, and this node %s: %w", nobodyError{}, unheardText, l.attempts.err))
	}
	return nobodyError{}
}

// A nobodyError reports that no node has answered in the lobby. It is a timeout, like an unansweredError.
type nobodyError struct{}

func (nobodyError) Error() string { return "no other node answers through the broker" }
func (nobodyError) Timeout() bool { return true }
