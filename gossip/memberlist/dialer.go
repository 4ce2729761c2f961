package memberlist

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"time"
)

const (
	// firstDialTimeout is the timeout that the Transport gets for the stream of a link. Some transports, such as the one in
	// grafana/ckit, apply it to the whole life of the stream, so it is far longer than the node waits. It is not unlimited,
	// because a dial cannot be canceled. If a link does end at its timeout, later ones get timeoutGrowth times as long.
	firstDialTimeout = 2 * time.Minute
	timeoutGrowth    = 30
	maxDialTimeout   = 10 * 365 * 24 * time.Hour

	// Links cannot last if maxBreaks of them in a row to one process break at a similar age below shortLife, no other link
	// outlives them, and none has lasted recently. The bridge then stops dialing for a pause that triples from minPause to
	// maxPause.
	maxBreaks          = 3
	shortLife          = 100 * time.Second
	minPause, maxPause = 10 * time.Minute, 90 * time.Minute

	// Repeated outages can also break links at a similar age. Unlike a limit on the life of a stream, an outage either makes
	// the next dial fail, or holds up the peer's frames until the peer times out. Those frames then arrive after at least
	// minStall, which is two of the node's ping intervals, and the end of the stream follows within backlogTime. Silence alone
	// says nothing, because the heartbeats of a stable cluster are far apart.
	minStall, backlogTime = 2 * time.Second, 100 * time.Millisecond

	// listDelay is how far the member list may lag behind the node's replica.
	listDelay = 100 * time.Millisecond
)

var (
	errStarting  = errors.New("the bridge is starting")
	errNoMember  = errors.New("the bridge does not dial it, because no living and accepted member has this address")
	errSuspended = errors.New("links are suspended, because they do not last on this Transport")
)

// A permit lets the node dial an address that no living peer has.
type permit struct {
	until time.Time

	// The field isChosen means that the application has passed the address to Join, or that the member at such an address
	// has redirected the node to this one. The process that responds is then the intended member.
	isChosen bool

	isReferral bool // whether the address is chosen, but memberlist has not tried it
}

// A dialer opens the streams of the Grapevine node. It is safe for concurrent use.
//
// Left alone, each node would dial a failed member every few seconds for an hour, whereas memberlist gives up after seconds.
// So the dialer refuses addresses other than those of living peers, unless an introduction or a join has permitted them.
type dialer struct {
	b *bridge

	mu        sync.Mutex // guards the fields below
	permits   map[string]permit
	timeout   time.Duration
	breaks    map[run]series // since the last sign that links can last
	lastedAt  time.Time      // when a link was last seen to be older than shortLife
	pause     time.Duration
	resumesAt time.Time
}

// A series counts consecutive links that have broken at about the same age.
type series struct {
	breaks  int
	age     time.Duration
	address string // the peer's
}

func newDialer(b *bridge) *dialer {
	return &dialer{b: b, permits: make(map[string]permit), timeout: firstDialTimeout, breaks: make(map[run]series)}
}

// permit replaces the permit of an address, except that only the application's choice replaces an earlier choice.
func (d *dialer) permit(addr string, p permit) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(d.permits, func(_ string, p permit) bool { return now.After(p.until) })
	if p.isChosen || !d.permits[addr].isChosen {
		d.permits[addr] = p
	}
}

// permitFor returns the permit of an address, and whether it has a valid one.
func (d *dialer) permitFor(addr string) (permit, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.permits[addr]; time.Now().Before(p.until) {
		return p, true
	}
	return permit{}, false
}

// authorize returns an error if the node must not dial addr. If isUnexplained is true, only a call of the node's Join by the
// application can justify the dial.
func (d *dialer) authorize(ctx context.Context, addr string) (isUnexplained bool, err error) {
	select {
	case <-d.b.port.opened:
	default:
		return false, errStarting
	}
	switch p, isPermitted := d.permitFor(addr); {
	case d.isSuspended() && !p.isChosen:
		return false, errSuspended
	case p.isReferral && d.b.roster.nameAt(addr) == "":
		// If the member is a bridge, it admits only the bridges that its memberlist lists. If it is native, this fails.
		go d.b.list.Join([]string{addr})
	case isPermitted || await(ctx, listDelay, func() bool { return d.b.roster.hasPeerAt(addr) }):
	case d.b.isExposed.Load() && !d.b.roster.wasPeerAt(addr):
		return true, nil
	default:
		return false, errNoMember
	}
	return false, nil
}

// dial opens a stream to an address that has been authorized.
func (d *dialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := d.b.port.dial(ctx, Address{Addr: addr, Name: d.b.roster.nameAt(addr)}, d.dialTimeout())
	if err != nil {
		d.noteOutage(addr)
		return nil, err
	}
	_ = c.SetDeadline(time.Time{}) // some transports apply the timeout in this way, and others have no deadlines
	return newLinkConn(c), nil
}

func (d *dialer) dialTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.timeout
}

// isSuspended reports whether the bridge has stopped dialing, because links do not last.
func (d *dialer) isSuspended() bool {
	isNeeded := d.b.needsNode()
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.resumesAt) && !isNeeded
}

// noteOutage records that the network has failed to reach addr, which explains the earlier breaks of links to it.
func (d *dialer) noteOutage(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.breaks, func(_ run, s series) bool { return s.address == addr })
}

// noteAge records that a link has reached the given age, whatever has ended it.
func (d *dialer) noteAge(age time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if age >= shortLife {
		d.lastedAt = time.Now()
	}
	maps.DeleteFunc(d.breaks, func(_ run, s series) bool { return outlives(age, s.age) })
}

// outlives reports whether a link of the given age disproves a limit at the age at which another has broken.
func outlives(age, broken time.Duration) bool { return age > 2*broken+time.Second }

// noteBreak records that a link to peer has broken at the given age, while the oldest of the other links had the age
// oldest. It reports whether the remaining links should be closed.
func (d *dialer) noteBreak(peer greeting, age, oldest time.Duration, cause error) (suspend bool) {
	d.noteAge(max(age, oldest))
	if d.isSuspended() || !d.countBreak(peer, age, oldest) {
		return false
	}
	age = age.Round(time.Millisecond)
	if d.b.needsNode() {
		d.b.log.warn("links do not last on this Transport, and are dialed again and again; one has ended after %v: %v", age, cause)
		return false
	}
	d.mu.Lock()
	d.pause = min(max(3*d.pause, minPause), maxPause)
	pause := d.pause
	d.resumesAt = time.Now().Add(pause)
	d.mu.Unlock()
	d.b.log.warn("links do not last on this Transport, so this member runs only memberlist for %v; one has ended after %v: %v",
		pause, age, cause)
	return true
}

// countBreak reports whether a break completes the evidence that links cannot last.
func (d *dialer) countBreak(peer greeting, age, oldest time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if (age - d.timeout).Abs() < time.Second {
		d.timeout = min(d.timeout, maxDialTimeout/timeoutGrowth) * timeoutGrowth
	}
	if time.Since(d.lastedAt) < maxPause || outlives(oldest, age) || len(d.breaks) >= maxTracked {
		clear(d.breaks)
		return false
	}
	s := d.breaks[peer.run]
	if (age - s.age).Abs() > s.age/4 {
		s = series{age: age, address: peer.address}
	}
	s.breaks++
	if s.breaks < maxBreaks {
		d.breaks[peer.run] = s
		return false
	}
	clear(d.breaks)
	return true
}
