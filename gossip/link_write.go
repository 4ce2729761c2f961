package gossip

import (
	"errors"
	"log/slog"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// write is the writer goroutine of a link. It sends the frames from k.out until it is empty, and closes the connection
// when k.out is closed or a send fails. It is also the goroutine that hands over a call connection, because only at its
// end is it certain that no gossip frame is being sent.
func (g *Gossip) write(k *link) {
	isIdle := false // stays false if Send calls runtime.Goexit
	defer func() {
		if isIdle {
			return
		}
		if hello := k.forCalls.Load(); hello == nil || !g.callPort.HandOver(k.conn, k.addr, *hello) {
			k.conn.Close()
		}
	}()

	_, copies := k.conn.Unwrap().(transport.Copier)
	for {
		frame, ok, isClosed := k.out.take()
		switch {
		case !ok:
			isIdle = !isClosed
			return
		case k.out.hasFailed:
		case g.sendFrame(k, frame) != nil:
			k.out.hasFailed = true
			k.conn.Close()
		case copies && len(frame) >= largeFrame:
			sent := frame
			sentFrames.Put(&sent)
		}
	}
}

// sendFrame sends one frame, and queues InSent for the loop if that succeeds.
func (g *Gossip) sendFrame(k *link, frame []byte) error {
	err := k.conn.Send(frame)
	switch {
	case err == nil && wire.IsRoute(frame): // the core does not know of such a frame
	case err == nil:
		g.stats.framesSent.Add(1)
		g.stats.bytesSent[k.relation].Add(uint64(len(frame)))
		k.sent.Add(uint64(len(frame)))
		g.inbox.put(message{kind: core.InSent, link: k})
	case errors.Is(err, transport.ErrFrameTooLarge) && !errors.Is(err, transport.ErrClosed):
		g.reportOn(k, nodelog.Event{
			Level: slog.LevelError,
			Text:  "frame exceeds the transport's limit; raise that limit or lower Limits.Frame",
			Err:   err,
		})
	}
	return err
}
