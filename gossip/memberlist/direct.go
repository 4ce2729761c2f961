package memberlist

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
)

const (
	// maxMessage is the size limit in bytes of a reliable message from or to a native member.
	maxMessage = 4 << 20

	// maxSending is the number of best-effort messages that can be on their way to native members. Further ones fail.
	maxSending = 256
)

// SendReliable sends msg to the Delegate of a member over a stream. It does not retain msg.
//
// For a native member, it calls the method "memberlist", and waits up to Config.TCPTimeout for the handler. The error then
// wraps a [*calls.Error], and [gossip.ErrTooLarge] if msg exceeds 4 MiB or the handler's [calls.Options.MaxSize].
func (m *Memberlist) SendReliable(to *Node, msg []byte) error {
	if id := m.nativeID(to.FullAddress()); id != 0 {
		return m.bridge.call(id, messageMethod, msg)
	}
	return m.list.SendReliable(to, msg)
}

// SendBestEffort sends msg to the Delegate of a member in one packet, which may be lost. It does not retain msg.
//
// For a native member, it calls the method "memberlist" in the background. The error then wraps [gossip.ErrTooLarge] if
// msg exceeds [calls.MaxPayload], or [calls.ErrBusy] if 256 such calls are in progress.
func (m *Memberlist) SendBestEffort(to *Node, msg []byte) error {
	if id := m.nativeID(to.FullAddress()); id != 0 {
		return m.bridge.callInBackground(id, msg)
	}
	return m.list.SendBestEffort(to, msg)
}

// SendToAddress is like [Memberlist.SendBestEffort], but takes the member's address.
func (m *Memberlist) SendToAddress(to Address, msg []byte) error {
	if id := m.nativeID(to); id != 0 {
		return m.bridge.callInBackground(id, msg)
	}
	return m.list.SendToAddress(to, msg)
}

// SendTo is like [Memberlist.SendToAddress], but without the member's name.
//
// Deprecated: Use SendBestEffort or SendToAddress.
func (m *Memberlist) SendTo(to net.Addr, msg []byte) error {
	return m.SendToAddress(Address{Addr: to.String()}, msg)
}

// SendToUDP is the former name of [Memberlist.SendBestEffort].
//
// Deprecated: Use SendBestEffort.
func (m *Memberlist) SendToUDP(to *Node, msg []byte) error { return m.SendBestEffort(to, msg) }

// SendToTCP is the former name of [Memberlist.SendReliable].
//
// Deprecated: Use SendReliable.
func (m *Memberlist) SendToTCP(to *Node, msg []byte) error { return m.SendReliable(to, msg) }

// Ping returns the round-trip time to the member with the given name and address. For a native member, that is the time of
// a call, which includes opening a connection if necessary, and the error wraps a [*calls.Error].
func (m *Memberlist) Ping(node string, addr net.Addr) (time.Duration, error) {
	id := m.nativeID(Address{Name: node, Addr: addr.String()})
	if id == 0 {
		return m.list.Ping(node, addr)
	}
	begin := time.Now()
	if err := m.bridge.call(id, pingMethod, nil); err != nil && !errors.Is(err, calls.ErrNoHandler) {
		return 0, err
	}
	return time.Since(begin), nil
}

// nativeID returns the ID of the member at an address if that member is native, and otherwise 0.
func (m *Memberlist) nativeID(to Address) gossip.NodeID {
	if m.bridge == nil || m.bridge.roster.census().native == 0 {
		return 0
	}
	if to.Name == "" {
		to.Name = m.bridge.roster.nameAt(to.Addr)
	}
	if p := m.bridge.roster.entry(to.Name).peer; p.isNative() && p.Address == to.Addr {
		return p.NodeID
	}
	return 0
}

func (b *bridge) call(to gossip.NodeID, method string, msg []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), b.conf.TCPTimeout)
	defer cancel()
	_, err := b.node().Call(ctx, to, method, msg)
	if errors.Is(err, gossip.ErrTooLarge) && len(msg) <= maxMessage {
		err = fmt.Errorf("%w; raise calls.Options.MaxSize of its handler", err)
	}
	if err != nil {
		return fmt.Errorf("send to native member %q: %w", b.node().NodeName(to), err)
	}
	return nil
}

func (b *bridge) callInBackground(to gossip.NodeID, msg []byte) error {
	if len(msg) > calls.MaxPayload {
		return fmt.Errorf("send to native member %q: %w: the message has %d bytes, but the limit is %d; use SendReliable",
			b.node().NodeName(to), gossip.ErrTooLarge, len(msg), calls.MaxPayload)
	}
	select {
	case b.sending <- struct{}{}:
	default:
		return fmt.Errorf("send to native member %q: %w: %d messages are on their way", b.node().NodeName(to), calls.ErrBusy, maxSending)
	}
	msg = bytes.Clone(msg)
	go func() {
		defer func() { <-b.sending }()
		if err := b.call(to, messageMethod, msg); err != nil {
			b.log.warn("a best-effort message was lost: %v", err)
		}
	}()
	return nil
}

// handleMessage queues a direct message from a native member.
func (b *bridge) handleMessage(_ context.Context, _ calls.Caller, msg []byte) ([]byte, error) {
	if b.casts != nil && !b.casts.inbox.addDirect(bytes.Clone(msg)) {
		return nil, fmt.Errorf("the message was not delivered, because %d bytes are waiting for NotifyMsg", maxBacklog)
	}
	return nil, nil
}
