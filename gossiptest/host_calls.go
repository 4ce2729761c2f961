package gossiptest

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// Call sends a request to the host with the given Index, whose [Host.Serve] answers it, and returns the
// answer. It fails if ctx ends, or if the other host is down, crashes or is cut off. Then nobody knows
// whether the request was served.
//
// Each Call has a link of its own. As with [Host.Send], the host must not use [Host.Transport] as well.
func (h *Host) Call(ctx context.Context, to int, request []byte) (answer []byte, err error) {
	h.sim.world.Locked(func() { h.sim.history.nonGossip = true })
	l, err := h.Transport().Dial(ctx, simhost.Addr(to))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	h.sim.calls.Store(linkOf(l), true)
	if err = l.Send(request); err == nil {
		answer, err = l.Recv()
	}
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("call %s from %v: %w", simhost.Name(to), h, ctx.Err())
	case err != nil:
		return nil, err
	}
	return bytes.Clone(answer), nil
}

// Serve answers each [Host.Call] of another host with the result of f, which it calls on a new goroutine. It
// returns when ctx ends or the host crashes, and f has returned everywhere. An answer of more than 4 MiB ends
// the run as a failure.
func (h *Host) Serve(ctx context.Context, f func(from int, request []byte) (answer []byte)) {
	h.acceptLinks()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case c := <-h.calls:
			wg.Go(func() {
				answer := f(c.from, c.message)
				h.checkSize(c.from, answer)
				_ = c.link.Send(answer) // the caller notices if it fails
			})
		case <-ctx.Done():
			return
		case <-h.run.Context().Done():
			return
		}
	}
}

// receivedCall is a request whose link waits for the answer.
type receivedCall struct {
	receivedMessage
	link transport.Link
}

// linkOf returns the number of a link, which is the same at both ends.
func linkOf(l transport.Link) int { return l.(interface{ Number() int }).Number() }
