package gossip

import (
	"errors"
	"log/slog"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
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
		if hello := k.forCalls.Load(); hello == nil || !g.callPort.HandOver(k.conn, k.addr, k.names, *hello) {
			remote.Close(k.conn)
		}
	}()

	_, copies := k.conn.(transport.Copier)
	for {
		frame, ok, isClosed := k.out.take()
		switch {
		case !ok:
			isIdle = !isClosed
			return
		case k.out.hasFailed:
		case g.sendFrame(k, frame) != nil:
			k.out.hasFailed = true
			remote.Close(k.conn)
		case copies && len(frame) >= largeFrame:
			sent := frame
			sentFrames.Put(&sent)
		}
	}
}

// sendFrame sends one frame, and queues InSent for the loop if that succeeds.
func (g *Gossip) sendFrame(k *link, frame []byte) (err error) {
	err = tasks.ErrGoexit
	defer func() {
		switch {
		case err == nil && wire.IsRoute(frame): // the core does not know of such a frame
		case err == nil:
			g.stats.framesSent.Add(1)
			g.stats.bytesSent[k.relation].Add(uint64(len(frame)))
			k.sent.Add(uint64(len(frame)))
			g.inbox.put(message{kind: core.InSent, link: k})
		case errors.Is(err, transport.ErrClosed):
		case errors.Is(err, transport.ErrFrameTooLarge):
			g.reportOn(k, nodelog.Event{
				Level: slog.LevelError,
				Text:  "frame exceeds the transport's limit; raise that limit or lower Limits.Frame",
				Err:   err,
			})
		default:
			g.reportOn(k, nodelog.Event{Level: slog.LevelError, Text: "transport violated its contract", Err: err})
		}
	}()

	return tasks.Guard(func() error { return k.conn.Send(frame) })
}
