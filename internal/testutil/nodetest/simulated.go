package nodetest

import (
	"context"
	"runtime"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Together calls f for all elements concurrently, in an order that the run reproduces, and waits until the calls have returned.
func Together[E any](s *gossiptest.Sim, elements []E, f func(E)) {
	done := make(chan struct{}, len(elements))
	for _, e := range elements {
		s.At(s.Now(), func() {
			defer func() { done <- struct{}{} }()
			f(e)
		})
	}
	for range elements {
		select {
		case <-done:
		case <-s.Context().Done(): // a call has ended the run
			runtime.Goexit()
		}
	}
	s.RunFor(0)
}

// A Started is a node on which Gossip.Start has been called, as the application of a gossiptest.Process.
type Started struct {
	*gossip.Gossip
	StopRun func() error // the result of Gossip.Start
}

// Run waits until ctx is done or the node has stopped, and then calls StopRun.
func (n Started) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-n.Done():
	}
	return n.StopRun()
}
