package conformance

import (
	"context"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

const keepaliveRule = "A transport that keeps a connection for later links should send keepalives on it, and discard it " +
	"within 20 seconds if the peer stops responding."

// outlastFrozenConnections freezes the open connections of p and lets new ones through, as a NAT does that has lost its
// state. It gives advice if transport 0 has no working link by the given time.
func (tr *transportTrial) outlastFrozenConnections(ctx context.Context, s *acceptor, p *proxy, end time.Time, links ...transport.Link) {
	begin := time.Now()
	p.freezeOpen()
	defer p.cut(true)
	go closeAll(links...) // as a node does when heartbeats stop

	for !s.works(ctx, p.addr, min(max(time.Until(end), 5*tick), promptly)) {
		if time.Now().Before(end) && sleep(ctx, 5*tick) {
			continue
		}
		what := fmt.Sprintf("no new link worked for %v after the open connections had frozen, although new connections got through",
			time.Since(begin).Round(100*time.Millisecond))
		if tr.extra < defaultSoak {
			tr.notChecked("keepalives, because " + what + "; leave Soak at its default")
		} else {
			tr.advise(what+"; TCP keepalives do not help, because a proxy answers them", keepaliveRule)
		}
		return
	}
}

// works reports whether a new link from transport 0 delivers a frame within limit. Unlike connect, it closes the link in
// any case, because a transport may discard a connection together with its last link.
func (s *acceptor) works(ctx context.Context, to transport.Addr, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	first, arrived := fmt.Sprint("link ", s.dials.Add(1)), make(chan transport.Link, 1)
	s.waiting.Store(first, arrived)
	defer s.waiting.Delete(first)
	go func() {
		if l, err := s.tr.ts[0].Dial(ctx, to); err == nil {
			context.AfterFunc(ctx, func() { l.Close() })
			go l.Recv()           // takes the greeting
			l.Send([]byte(first)) // a failure shows as a frame that does not arrive
		}
	}()
	l, ok := await(arrived, limit)
	if ok {
		go l.Close()
	}
	return ok
}
