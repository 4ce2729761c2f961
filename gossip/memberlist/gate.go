package memberlist

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A gate is the Transport of the Grapevine node. It keeps the node from exchanging anything but the handshake with a
// process that memberlist would not have accepted; admission.go has the rules. It is safe for concurrent use.
type gate struct {
	*streamtransport.Transport
	b    *bridge
	node *grapevine.Node // set before the node runs

	isOpen bool // a copy of session.isWithheld, set before the node runs

	// The field former has the descriptors that the bridge's previous node held. The new node starts without any, but
	// native members can only find it by dialing it.
	former map[run]*gossip.NodeDescriptor

	mu      sync.Mutex          // guards the fields below
	links   map[*link]greeting  // the open links that have been admitted
	probers aging[uint64, bool] // the instance numbers of the processes that have just probed this node
	unknown aging[run, bool]    // the unknown peers that have been refused
}

func newGate(streams *streamtransport.Transport, b *bridge, former map[run]*gossip.NodeDescriptor) *gate {
	g := &gate{Transport: streams, b: b, former: former, links: make(map[*link]greeting)}
	g.probers.period, g.unknown.period = admissionDelay, time.Hour
	return g
}

func (g *gate) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	begin := time.Now()
	isUnexplained, err := g.b.dialer.authorize(ctx, to.String())
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", to, cmp.Or(ctx.Err(), err))
	}
	s, err := g.Transport.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	l := g.wrap(s, begin)
	l.dialed, l.isUnexplained = to.String(), isUnexplained
	return l, nil
}

func (g *gate) Accept() (transport.Link, error) {
	s, err := g.Transport.Accept()
	if err != nil {
		return nil, err
	}
	return g.wrap(s, time.Now()), nil
}

func (g *gate) wrap(s transport.Link, begin time.Time) *link {
	l := &link{stream: s.(stream), gate: g, begin: begin, admitted: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// disconnect closes the links to the member with the given name.
func (g *gate) disconnect(name string) {
	for l, peer := range g.openLinks() {
		if peer.name == name {
			go l.Close() // the caller may hold memberlist's lock, and a custom Transport may block
		}
	}
}

func (g *gate) openLinks() map[*link]greeting {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.links)
}

// noteBreak tells the dialer that the peer or the network has closed l.
func (g *gate) noteBreak(l *link, cause error) {
	others := g.openLinks()
	peer, isAdmitted := others[l]
	isRefusal := l.received <= 2 // the peer's gate sends only the handshake and its request
	delete(others, l)
	if !isAdmitted || !peer.opensLink || isRefusal || g.b.isEnding() {
		return
	}
	var oldest time.Duration
	for other := range others {
		oldest = max(oldest, time.Since(other.begin))
	}
	if time.Since(l.resumedAt) < backlogTime {
		g.b.dialer.noteOutage(peer.address)
	}
	if g.b.dialer.noteBreak(peer, time.Since(l.begin), oldest, cause) {
		for other := range others {
			other.Close()
		}
	}
}

// A stream is a link of package streamtransport, with its optional interfaces.
type stream interface {
	transport.Batcher
	transport.Copier
	transport.Named
}

// A link passes on the first frame in each direction, which is the handshake and has no entries. It holds back all later
// frames until the peer is admitted.
type link struct {
	stream
	gate          *gate
	begin         time.Time
	dialed        string          // the address, or "" if the link was accepted
	isUnexplained bool            // see dialer.authorize
	admitted      chan struct{}   // closed when all frames may pass
	ctx           context.Context // done when the link is closed
	cancel        context.CancelFunc

	hasSent bool                   // belongs to the sender
	request atomic.Pointer[[]byte] // if not nil, a frame that follows the response to the handshake

	// These fields belong to the receiver.
	heardAt   time.Time // when the latest frame arrived
	resumedAt time.Time // when a frame last arrived after a silence of minStall
	received  int       // the number of frames, except those that examine has read
	candidate *greeting // not nil while the admission depends on the peer's descriptor
	held      [][]byte  // what has arrived after the handshake, up to that descriptor
}

func (l *link) Send(frame []byte) error {
	if l.hasSent {
		if err := l.awaitAdmission(); err != nil {
			return err
		}
		return l.stream.Send(frame)
	}
	l.hasSent = true
	if l.isUnexplained {
		l.noteJoin(frame)
	}
	if request := l.request.Load(); request != nil {
		return l.stream.SendBatch([][]byte{frame, *request})
	}
	return l.stream.Send(frame)
}

func (l *link) SendBatch(frames [][]byte) error {
	if err := l.awaitAdmission(); err != nil {
		return err
	}
	return l.stream.SendBatch(frames)
}

// awaitAdmission waits until the peer is admitted, or returns an error when l is closed.
func (l *link) awaitAdmission() error {
	select {
	case <-l.admitted:
		return nil
	case <-l.ctx.Done():
		return fmt.Errorf("send to %s: %w", l.Peer().Addr, transport.ErrClosed)
	}
}

func (l *link) Recv() ([]byte, error) {
	if l.candidate != nil {
		if err := l.examine(); err != nil {
			return nil, err
		}
	}
	if len(l.held) > 0 && l.ctx.Err() == nil {
		frame := l.held[0]
		l.held = slices.Delete(l.held, 0, 1)
		return frame, nil
	}
	frame, err := l.stream.Recv()
	if err != nil {
		if l.ctx.Err() == nil {
			l.gate.noteBreak(l, err)
		}
		l.Close()
		return nil, err
	}
	now := time.Now()
	if l.received > 0 && now.Sub(l.heardAt) >= minStall {
		l.resumedAt = now
	}
	l.heardAt = now
	l.received++
	if l.received == 1 {
		return l.greet(frame)
	}
	return frame, nil
}

// admit lets all frames pass.
func (l *link) admit(peer greeting) {
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()
	if l.ctx.Err() == nil {
		l.gate.links[l] = peer
		close(l.admitted)
	}
}

// Close marks l as closed before it closes the stream. Closing the stream interrupts Recv, which would otherwise report
// this node's own decision, such as a heartbeat timeout, as a break by the Transport.
func (l *link) Close() error {
	l.gate.mu.Lock()
	_, wasOpen := l.gate.links[l]
	l.cancel()
	delete(l.gate.links, l)
	l.gate.mu.Unlock()
	if wasOpen {
		l.gate.b.dialer.noteAge(time.Since(l.begin))
	}
	return l.stream.Close()
}
