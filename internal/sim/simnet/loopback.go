package simnet

// Loopback traffic never leaves its host, so neither the network model nor any network fault applies to it. A pause, an overload or
// a crash of the host does.

// loopbackLatency is the time that loopback traffic takes, in nanoseconds. It is not zero, because time would then stand still
// while two goroutines of a host keep answering each other.
const loopbackLatency = 50_000

// DialLoopback is like [Net.Dial] for a link from a host to itself on its loopback interface.
func (n *Net) DialLoopback(host int, dialID uint64) {
	h := &n.hosts[host]
	v := n.newDial(h, dialID, host)
	v.loopback = true
	n.task(n.now, evDialed, h, 0, uint64(v.nth), v)
}

// SendLoopback calls deliver in an event of the host, when a datagram that the host sends to itself now has arrived. Datagrams arrive
// in order, except that a pause may reorder those that it delays.
func (n *Net) SendLoopback(host int, frame []byte, deliver func()) {
	h := &n.hosts[host]
	if w := n.opts.Watcher; w != nil {
		w.FrameSent(Direction{From: host, To: host}, frame)
	}
	h.lastLoopback = max(h.lastLoopback+1, n.now+loopbackLatency) // simultaneous events may be shuffled
	n.task(h.lastLoopback, Leave, h, h.id, MixBytes(uint64(h.lastLoopback), frame), payload{call: deliver})
}
