package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/nats-io/nats.go"
)

// A node is dialed on the subject "grapevine.CLUSTER.link.NODE". Each end of a link receives on a subject of its own,
// "grapevine.CLUSTER.link.NODE.RUN.ID", and names it as the reply subject of the messages that it sends. RUN is random for
// each transport, so that two processes with one name do not receive each other's frames. Every message begins with a header:
//
//	kind      1 byte
//	sent      8 bytes: the cost of all frames that this end has sent before this message
//	consumed  8 bytes: the cost of all frames that Recv has returned at this end
//
// Core NATS keeps the order of messages, but may drop any of them. A link does not retransmit. It closes if "sent" differs
// from what has arrived, and the node then dials again and catches up. NATS has no back pressure either, so Send waits
// while the peer has not consumed a window's worth of frames.
const (
	kindOpen  = 1 + iota // opens the link
	kindAck              // has only the header; accepts the link, makes room in the window, or is a heartbeat
	kindFrame            // has a frame after the header
	kindClose            // closes or refuses the link

	headerSize = 1 + 8 + 8
)

const (
	minFrameLimit = 64 << 10  // the smallest limit that package transport allows
	window        = 512 << 10 // the unconsumed cost at which Send blocks
	frameOverhead = 256       // a frame costs its length plus this, so that the window also limits empty frames

	// Heartbeats reveal the losses that no later frame would: that of the last frame, an ack or a close, or of the peer itself.
	heartbeatInterval = 3 * time.Second
	maxSilence        = 5 // the number of intervals without a message after which a link closes

	backlogSize = 1024    // the links that may wait for Accept; further ones are refused
	outboxSize  = 1 << 16 // the messages that may wait for the broker; further ones are dropped, as NATS might drop them
)

var errNoBroker = errors.New("no connection to the NATS broker")

// Transport is a [transport.Transport] on core NATS subjects. Its addresses have the form "nats:NAME".
//
// It does not authenticate peers: any client that may publish on its subjects can join the cluster under any name, and any
// client that may subscribe to them can read the traffic. Restrict the subjects with the broker's accounts or permissions.
type Transport struct {
	conn     *nats.Conn
	dials    *nats.Subscription
	prefix   string // "grapevine.CLUSTER.link."
	run      string
	name     string
	maxFrame int

	backlog chan *link
	outbox  chan outgoing
	done    chan struct{} // closed when err is set
	wg      sync.WaitGroup

	mu    sync.Mutex       // guards the fields below, and the state of every link
	links map[string]*link // the open links, by their local subject
	err   error            // why the transport is closed, or nil; wraps transport.ErrClosed
}

var _ transport.FrameLimiter = (*Transport)(nil)

// An outgoing message waits in the outbox.
type outgoing struct {
	link *link
	to   string
	data []byte
}

// Listen connects to the broker at url, and accepts links as the node name, which must be unique in the cluster. Both names
// consist of up to 64 letters, digits, hyphens and underscores. The options supply credentials, TLS and the like.
//
// The transport owns its connection, because it needs other settings than the defaults of the NATS client.
func Listen(url, cluster, name string, options ...nats.Option) (*Transport, error) {
	if !isToken(cluster) || !isToken(name) {
		return nil, fmt.Errorf("listen as %q in cluster %q: want names of 1 to 64 letters, digits, '-' or '_'", name, cluster)
	}
	defaults := []nats.Option{
		nats.ReconnectWait(500 * time.Millisecond),
		nats.PingInterval(5 * time.Second), // replaces a dead connection after 15 seconds instead of six minutes
		nats.FlusherTimeout(5 * time.Second),
	}
	required := []nats.Option{
		nats.MaxReconnects(-1), // the default gives up for good after 60 attempts
		nats.IgnoreAuthErrorAbort(),
		nats.ReconnectBufSize(-1), // the default would deliver stale dials after an outage
	}
	conn, err := nats.Connect(url, slices.Concat(defaults, options, required)...)
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}

	t := &Transport{
		conn:     conn,
		prefix:   "grapevine." + cluster + ".link.",
		run:      rand.Text(),
		name:     name,
		maxFrame: int(conn.MaxPayload()) - headerSize,
		backlog:  make(chan *link, backlogSize),
		outbox:   make(chan outgoing, outboxSize),
		done:     make(chan struct{}),
		links:    make(map[string]*link),
	}
	disconnects := conn.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	if err := t.subscribe(); err != nil {
		conn.Close()
		return nil, fmt.Errorf("listen on NATS as %q: %w", name, err)
	}
	t.wg.Go(t.publish)
	t.wg.Go(func() { t.monitor(disconnects) })
	return t, nil
}

// isToken reports whether s is safe as one token of a subject.
func isToken(s string) bool {
	const allowed = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return s != "" && len(s) <= 64 && strings.Trim(s, allowed) == ""
}

// subject returns the subject of the local end of a link.
func (t *Transport) subject(id string) string { return t.prefix + t.name + "." + t.run + "." + id }

// nodeOf returns the node in the subject of a link end, or "" for any other subject.
func (t *Transport) nodeOf(subject string) string {
	rest, inCluster := strings.CutPrefix(subject, t.prefix)
	node, rest, _ := strings.Cut(rest, ".")
	run, id, _ := strings.Cut(rest, ".")
	isEnd := isToken(node) && isToken(run) && isToken(id)
	if !inCluster || !isEnd {
		return ""
	}
	return node
}

// subscribe returns once peers can dial the transport.
func (t *Transport) subscribe() (err error) {
	if t.maxFrame < minFrameLimit {
		return fmt.Errorf("the broker's max_payload is %d bytes; raise it to at least %d", t.maxFrame+headerSize, minFrameLimit+headerSize)
	}
	if _, err := t.conn.Subscribe(t.subject("*"), t.receive); err != nil {
		return err
	}
	if t.dials, err = t.conn.Subscribe(t.prefix+t.name, t.accept); err != nil {
		return err
	}
	if err := t.conn.Flush(); err != nil {
		return err
	}
	return t.conn.LastError() // this is how the broker denies a subscription
}

// Addr returns the address "nats:NAME".
func (t *Transport) Addr() transport.Addr { return transport.MakeAddr("nats", t.name) }

// MaxFrame returns the broker's max_payload less the size of the header.
func (t *Transport) MaxFrame() int { return t.maxFrame }

// Dial opens a link to another node of the cluster.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("dial %s:%s: %w", to.Network(), to, err)
	}
	return l, nil
}

func (t *Transport) dial(ctx context.Context, to transport.Addr) (*link, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.err != nil:
		return nil, t.err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case to.Network() != "nats" || !isToken(to.String()):
		return nil, errors.New("not the address of a node on NATS")
	}

	l := t.newLink(to.String(), t.prefix+to.String())
	t.links[l.local] = l
	l.post(kindOpen, nil)

	stop := context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !l.established { // the context must not affect a link that Dial has returned
			l.close(ctx.Err())
		}
	})
	defer stop()
	for !l.established && l.cause == nil {
		l.changed.Wait()
	}
	if !l.established {
		return nil, l.cause
	}
	return l, nil
}

// Accept returns the next link that a peer has opened.
func (t *Transport) Accept() (transport.Link, error) {
	var l *link
	select {
	case l = <-t.backlog:
	case <-t.done:
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil {
		return nil, fmt.Errorf("accept: %w", t.err)
	}
	return l, nil
}

// Close closes the links and the connection. It waits for no peer, but a stalled broker can delay it until a write times out.
func (t *Transport) Close() error {
	t.shutDown(transport.ErrClosed)
	t.wg.Wait()
	return nil
}

func (t *Transport) shutDown(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil {
		return
	}
	t.err = err
	for _, l := range t.links {
		l.close(err)
	}
	close(t.done)
}

// publish passes the outbox to the broker until the transport closes. It has a goroutine of its own because the NATS client
// blocks while it reconnects or the broker stalls, and Dial, Send and Recv must remain interruptible.
func (t *Transport) publish() {
	defer t.conn.Close()
	for {
		select {
		case m := <-t.outbox:
			err := t.conn.PublishRequest(m.to, m.link.local, m.data)
			if errors.Is(err, nats.ErrReconnectBufExceeded) {
				err = errNoBroker
			}
			if err != nil {
				t.mu.Lock()
				m.link.close(err)
				t.mu.Unlock()
			}
		case <-t.done:
			t.flush()
			return
		}
	}
}

// flush tries to tell the peers that their links have closed. If it fails, their next heartbeats find that out.
func (t *Transport) flush() {
	t.dials.Unsubscribe() // from now on, the broker refuses dials
	for range len(t.outbox) {
		m := <-t.outbox
		if t.conn.PublishRequest(m.to, m.link.local, m.data) != nil {
			return
		}
	}
	if t.conn.IsConnected() {
		t.conn.FlushTimeout(time.Second)
	}
}

// monitor closes the links that have lost the broker or their peer, until the transport closes.
func (t *Transport) monitor(disconnects <-chan nats.Status) {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			t.eachLink((*link).heartbeat)
		case <-disconnects:
			t.eachLink(func(l *link) { l.close(errNoBroker) })
			if t.conn.IsClosed() { // the client does not reconnect after a protocol error
				t.shutDown(fmt.Errorf("%w: NATS has closed the connection: %v", transport.ErrClosed, t.conn.LastError()))
			}
		case <-t.done:
			return
		}
	}
}

func (t *Transport) eachLink(f func(*link)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.links {
		f(l)
	}
}

// accept handles a dial.
func (t *Transport) accept(m *nats.Msg) {
	peer := t.nodeOf(m.Reply)
	if peer == "" || len(m.Data) < headerSize || m.Data[0] != kindOpen {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil || len(t.backlog) == backlogSize {
		t.refuse(m)
		return
	}
	l := t.newLink(peer, m.Reply)
	l.established = true
	t.links[l.local] = l
	l.post(kindAck, nil)
	t.backlog <- l // cannot block, because this is the only sender
}

// receive handles a message for a link. All links share the subscription, so it must never wait for one of them.
func (t *Transport) receive(m *nats.Msg) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l, isOpen := t.links[m.Subject]
	if !isOpen {
		t.refuse(m)
		return
	}
	if !l.established && t.nodeOf(m.Reply) == l.peer {
		l.remote = m.Reply // the first answer wins; the end of another process with that name times out
	}
	switch {
	case m.Header.Get("Status") == "503": // the broker's reply to a message that has no subscriber
		l.close(errors.New("the peer is not connected to the NATS broker"))
	case m.Reply == l.remote:
		if err := l.receive(m.Data); err != nil {
			l.close(err)
		}
	}
}

// refuse answers a message with a close. The caller holds t.mu.
func (t *Transport) refuse(m *nats.Msg) {
	if t.nodeOf(m.Reply) == "" || len(m.Data) < headerSize {
		return
	}
	if m.Data[0] != kindClose { // two nodes must not answer each other's closes forever
		l := t.newLink("", m.Reply)
		l.local = m.Subject
		l.post(kindClose, nil)
	}
}

// A link is one end of a [transport.Link]. Its unexported methods require t.mu.
type link struct {
	t      *Transport
	peer   string
	local  string // the subject of this end
	remote string // the subject of the other end; until the link is established, the one on which the peer is dialed

	changed     *sync.Cond // signals a change of the fields below
	established bool       // the dial has been accepted
	cause       error      // why the link is closed, or nil
	queue       [][]byte   // the frames that wait for Recv
	silence     int        // the number of heartbeats since the last message arrived

	// These count the cost of frames since the link was opened.
	sent, acked                 uint64 // outgoing frames; acked <= sent
	arrived, consumed, reported uint64 // incoming frames; reported <= consumed <= arrived
}

var _ transport.Copier = (*link)(nil)

func (t *Transport) newLink(peer, remote string) *link {
	return &link{t: t, peer: peer, local: t.subject(rand.Text()), remote: remote, changed: sync.NewCond(&t.mu)}
}

func cost(frame []byte) uint64 { return uint64(len(frame)) + frameOverhead }

func (l *link) Send(frame []byte) error {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	if l.cause == nil && len(frame) > l.t.maxFrame {
		return fmt.Errorf("send %d bytes to %s: %w", len(frame), l.peer, transport.ErrFrameTooLarge)
	}
	for l.cause == nil && l.sent-l.acked >= window {
		l.changed.Wait()
	}
	if l.cause != nil {
		return fmt.Errorf("send to %s: %w", l.peer, l.closedError())
	}
	l.post(kindFrame, frame)
	l.sent += cost(frame)
	return nil
}

func (l *link) Recv() ([]byte, error) {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	for l.cause == nil && len(l.queue) == 0 {
		l.changed.Wait()
	}
	if len(l.queue) == 0 {
		return nil, fmt.Errorf("recv from %s: %w", l.peer, l.closedError())
	}
	frame := l.queue[0]
	l.queue[0] = nil
	l.queue = l.queue[1:]
	l.consumed += cost(frame)
	if l.cause == nil && l.consumed-l.reported >= window/4 {
		l.post(kindAck, nil)
	}
	return frame, nil
}

func (l *link) Peer() transport.Peer { return transport.Peer{Addr: transport.MakeAddr("nats", l.peer)} }

func (l *link) CopiesFrames() {}

func (l *link) Close() error {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	l.close(transport.ErrClosed)
	l.queue = nil
	return nil
}

// post puts a message in the outbox. Doing so under the lock keeps the messages in the order of their headers.
func (l *link) post(kind byte, frame []byte) {
	data := make([]byte, headerSize, headerSize+len(frame))
	data[0] = kind
	binary.BigEndian.PutUint64(data[1:], l.sent)
	binary.BigEndian.PutUint64(data[9:], l.consumed)
	l.reported = l.consumed
	select {
	case l.t.outbox <- outgoing{l, l.remote, append(data, frame...)}:
	default:
	}
}

// receive applies a message from the peer, or returns the reason to close the link.
func (l *link) receive(data []byte) error {
	if len(data) < headerSize {
		return errors.New("the peer has sent a truncated message")
	}
	kind := data[0]
	sent := binary.BigEndian.Uint64(data[1:])
	consumed := binary.BigEndian.Uint64(data[9:])
	switch {
	case kind == kindClose:
		return errors.New("the peer has closed the link")
	case kind != kindAck && kind != kindFrame:
		return fmt.Errorf("the peer has sent a message of kind %d", kind)
	case sent != l.arrived:
		return errors.New("a message was lost")
	case consumed < l.acked || consumed > l.sent:
		return errors.New("the peer has sent an invalid acknowledgment")
	case kind == kindFrame && l.arrived-l.reported >= window:
		return errors.New("the peer has exceeded the window")
	}

	if kind == kindFrame {
		frame := data[headerSize:]
		l.queue = append(l.queue, frame)
		l.arrived += cost(frame)
	}
	l.acked = consumed
	l.established = true
	l.silence = 0
	l.changed.Broadcast()
	return nil
}

// heartbeat tells the peer the state of the link, or closes the link if the peer has been silent for too long.
func (l *link) heartbeat() {
	l.silence++
	if l.silence > maxSilence {
		l.close(errors.New("the peer does not respond"))
		return
	}
	l.post(kindAck, nil)
}

// close closes the link for the given reason, unless it is closed already. Recv still returns the frames that have arrived.
func (l *link) close(cause error) {
	if l.cause != nil {
		return
	}
	l.cause = cause
	delete(l.t.links, l.local)
	l.post(kindClose, nil)
	l.changed.Broadcast()
}

// closedError returns the error of Send and Recv on a closed link.
func (l *link) closedError() error {
	if errors.Is(l.cause, transport.ErrClosed) {
		return l.cause
	}
	return fmt.Errorf("%w: %w", transport.ErrClosed, l.cause)
}
