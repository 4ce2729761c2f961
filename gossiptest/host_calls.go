package gossiptest

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// Call sends a request to the host with the given index, and returns the response from that host's [Host.Serve]. It
// returns an error if ctx is done, or if the other host is down, crashes or is unreachable. After an error, the request
// may or may not have been served.
//
// Each call opens its own link. A host that uses Call must not also use [Host.Transport].
func (h *Host) Call(ctx context.Context, to int, request []byte) (answer []byte, err error) {
	h.sim.world.Locked(func() { h.sim.history.NonGossip = true })
	started := h.record(simhook.Record{Kind: simhook.CallStarted, Peer: uint64(to), Payload: simhook.PayloadOf(request)})
	defer func() { h.record(simhook.Record{Kind: simhook.CallReturned, Of: started, Err: err}) }()
	l, err := h.run.Transport().Dial(ctx, simhost.Addr(to))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	h.sim.calls.Store(linkOf(l), true)
	h.record(simhook.Record{Kind: simhook.CallSent, Of: started, Seq: uint64(linkOf(l))})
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

// Serve handles the requests that other hosts send with [Host.Call]. It calls f on a new goroutine for each request
// and sends back the result. Serve returns after ctx is done or the host crashes, once all calls to f have
// returned. If f returns more than 4 MiB, the test fails and the run ends.
func (h *Host) Serve(ctx context.Context, f func(from int, request []byte) (answer []byte)) {
	h.acceptLinks()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case c := <-h.calls:
			wg.Go(func() {
				started := h.record(simhook.Record{Kind: simhook.HandlerStarted, Peer: uint64(c.from),
					Payload: simhook.PayloadOf(c.message), Seq: uint64(linkOf(c.link))})
				answer := f(c.from, c.message)
				h.record(simhook.Record{Kind: simhook.HandlerReturned, Of: started, Payload: simhook.PayloadOf(answer)})
				h.checkSize(c.from, answer)
				_ = c.link.Send(answer) // if this fails, Call returns an error on the other host
			})
		case <-ctx.Done():
			return
		case <-h.run.Context().Done():
			return
		}
	}
}

// record records a step of Call or Serve for the failure report, and returns the record.
func (h *Host) record(r simhook.Record) *simhook.Record {
	r.Node, r.ByHost = uint64(h.index), true
	h.run.Clock().Record(&r)
	return &r
}

// A receivedCall is a request together with the link on which to respond.
type receivedCall struct {
	receivedMessage
	link transport.Link
}

// linkOf returns the number of a simulated link, which is the same at both ends.
func linkOf(l transport.Link) int { return l.(interface{ Number() int }).Number() }
