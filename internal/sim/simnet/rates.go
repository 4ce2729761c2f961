package simnet

import (
	"math"
	"slices"
	"time"
)

// SocketBuffer is the number of bytes that a link buffers while a rate or an MTU holds its frames back. Driver.Sent
// is called once no more than this remains to be sent.
const SocketBuffer = 16 << 10

// unlimited is the rate, in bytes per second, at which a flow drains once its limits have been removed.
const unlimited = 1e15

// anyHost in a route stands for all hosts.
const anyHost = -1

// route identifies the traffic from one host to another. Either host may be anyHost.
type route struct{ from, to int32 }

// line is a capacity that flows share.
type line struct {
	rate float64 // in bytes per second

	// The following fields are the working state of shaper.share.
	spare float64 // the part of rate that no flow has been given yet
	users int     // number of flows that have not been given a rate yet
}

// flow is one direction of a link whose socket buffer is not empty. It holds a reference to the link.
type flow struct {
	link    int32
	side    uint8
	route   route
	queue   []outgoing // never empty
	bytes   int        // total size of the frames in queue
	done    float64    // number of bytes of queue[0] that have been sent
	rate    float64    // current bytes per second, or 0 if the flow is stalled
	lines   []*line    // the lines that limit the flow
	blocked bool       // the sender is waiting for room in the socket buffer
	leftAt  int64      // outgoing.leftAt of the newest frame
}

// outgoing is a frame that has been passed to Send, or the notification that the link has closed.
type outgoing struct {
	frame  []byte
	number uint32        // position among the frames of its direction, from 1; 0 marks the close notification
	leftAt int64         // time at which the limit of SetBandwidth lets the frame leave the host
	late   time.Duration // see SendLate
	lost   bool          // see SendLate
}

// shaper holds frames back according to rates and MTUs. It treats bytes as a fluid: all flows advance concurrently,
// so a small frame does not wait for a large frame of another link, and a change of rate applies to frames in
// progress.
type shaper struct {
	lines  map[route]*line
	mtus   map[route]int
	flows  []*flow // in order of creation
	at     int64   // time up to which flow.done is current
	wakeAt int64   // time of the next call of Net.drain, or 0 if none is scheduled
}

// SetHostRate limits the host to sending rate bytes per second, and to receiving as many. Its links share the rate
// equally, except that a link that needs less leaves the rest to the others. A rate of 0 removes the limit.
func (n *Net) SetHostRate(host int, rate float64) {
	n.setRate(route{int32(host), anyHost}, rate)
	n.setRate(route{anyHost, int32(host)}, rate)
}

// SetLinkRate limits the links between hosts a and b to a total of rate bytes per second in each direction. A rate
// of 0 removes the limit.
func (n *Net) SetLinkRate(a, b int, rate float64) {
	n.setRate(route{int32(a), int32(b)}, rate)
	n.setRate(route{int32(b), int32(a)}, rate)
}

func (n *Net) setRate(r route, rate float64) {
	s := &n.shaper
	switch l := s.lines[r]; {
	case l == nil && rate == 0, l != nil && l.rate == rate:
		return
	case rate == 0:
		delete(s.lines, r)
	case s.lines == nil:
		s.lines = map[route]*line{r: {rate: rate}}
	default:
		s.lines[r] = &line{rate: rate}
	}
	n.reshape()
}

// SetMTU makes the path between hosts a and b drop packets of more than size bytes, in both directions. As with
// TCP, a direction of a link stalls at the first larger frame, and resumes when the limit is lifted. A size of 0
// removes the limit.
func (n *Net) SetMTU(a, b, size int) {
	s := &n.shaper
	there, back := route{int32(a), int32(b)}, route{int32(b), int32(a)}
	switch {
	case s.mtus[there] == size:
		return
	case size == 0:
		delete(s.mtus, there)
		delete(s.mtus, back)
	case s.mtus == nil:
		s.mtus = map[route]int{there: size, back: size}
	default:
		s.mtus[there], s.mtus[back] = size, size
	}
	n.reshape()
}

// SetFirewall sets whether dials to the host time out. The host's own dials and its open links are not affected.
func (n *Net) SetFirewall(host int, on bool) { n.hosts[host].firewall = on }

// appendLines appends the lines that traffic on r passes through.
func (s *shaper) appendLines(lines []*line, r route) []*line {
	for _, part := range [...]route{{r.from, anyHost}, r, {anyHost, r.to}} {
		if l := s.lines[part]; l != nil {
			lines = append(lines, l)
		}
	}
	return lines
}

// stalls reports whether the frame exceeds the MTU of r.
func (s *shaper) stalls(r route, frame []byte) bool {
	mtu := s.mtus[r]
	return mtu != 0 && len(frame) > mtu
}

// flowOf returns the flow from one side of link i, or nil if that side has nothing buffered.
func (s *shaper) flowOf(i int32, side uint8) *flow {
	for _, f := range s.flows {
		if f.link == i && f.side == side {
			return f
		}
	}
	return nil
}

// buffer puts a frame in the socket buffer of one side of link i, and reports whether it did. It returns false if
// nothing holds the frame back.
func (n *Net) buffer(i int32, side uint8, o outgoing) bool {
	s, l := &n.shaper, &n.links[i]
	if len(s.lines)+len(s.mtus)+len(s.flows) == 0 {
		return false
	}
	f := s.flowOf(i, side)
	if f == nil {
		r := route{l.ends[side].host, l.ends[1-side].host}
		if len(s.appendLines(nil, r)) == 0 && !s.stalls(r, o.frame) {
			return false
		}
		f = &flow{link: i, side: side, route: r}
		s.flows = append(s.flows, f)
		l.refs++
	}
	f.queue, f.bytes = append(f.queue, o), f.bytes+len(o.frame)
	f.blocked, f.leftAt = true, o.leftAt
	n.reshape()
	return true
}

// unblock lets the sender of f continue, if it is waiting for room in the socket buffer.
func (n *Net) unblock(f *flow) {
	if f != nil && f.blocked {
		f.blocked = false
		n.scheduleAtEnd(f.leftAt, evSent, f.link, f.side, n.links[f.link].ends[f.side].sent, nil)
	}
}

// discardFlows drops what is buffered on link i, both of whose ends are down, so that it uses no more bandwidth.
func (n *Net) discardFlows(i int32) {
	for side := range uint8(2) {
		f := n.shaper.flowOf(i, side)
		if f == nil {
			continue
		}
		for _, o := range f.queue {
			if o.number != 0 {
				n.dropFrame(&n.links[i], side, o.frame, NoReceiver)
			}
		}
		n.shaper.flows = slices.DeleteFunc(n.shaper.flows, func(g *flow) bool { return g == f })
		n.release(i)
		n.reshape()
	}
}

// advance credits each flow with the bytes that it has sent since the last call.
func (s *shaper) advance(now int64) {
	seconds := float64(now-s.at) / float64(time.Second)
	for _, f := range s.flows {
		// The conversion prevents a fused multiply-add, whose rounding would differ between processors.
		f.done = min(f.done+float64(f.rate*seconds), float64(len(f.queue[0].frame)))
	}
	s.at = now
}

// share gives each flow its max-min fair rate: it repeatedly finds the line that offers its flows the least, and
// gives those flows that much.
func (s *shaper) share() {
	var waiting []*flow
	for _, f := range s.flows {
		f.rate, f.lines = 0, s.appendLines(f.lines[:0], f.route)
		if !s.stalls(f.route, f.queue[0].frame) {
			waiting = append(waiting, f)
		}
		for _, l := range f.lines {
			l.spare, l.users = l.rate, 0
		}
	}
	for _, f := range waiting {
		for _, l := range f.lines {
			l.users++
		}
	}
	for len(waiting) > 0 {
		least := unlimited
		for _, f := range waiting {
			f.rate = unlimited
			for _, l := range f.lines {
				f.rate = min(f.rate, l.spare/float64(l.users))
			}
			least = min(least, f.rate)
		}
		waiting = slices.DeleteFunc(waiting, func(f *flow) bool {
			if f.rate > least {
				return false
			}
			for _, l := range f.lines {
				l.spare, l.users = l.spare-least, l.users-1
			}
			return true
		})
	}
}

// roundingError is the number of bytes below which a remainder counts as sent.
const roundingError = 1e-6

// excess returns by how many bytes the unsent data of f exceeds the socket buffer.
func (f *flow) excess() float64 { return float64(f.bytes-SocketBuffer) - f.done }

// reshape must be called after every change to the flows or the limits. It recomputes the rates, and schedules drain
// for the time at which the next frame is complete or the next sender can continue.
func (n *Net) reshape() {
	s := &n.shaper
	s.advance(n.now)
	s.share()
	soonest := math.Inf(1) // in seconds
	for _, f := range s.flows {
		if f.excess() < roundingError {
			n.unblock(f)
		}
		bytes := float64(len(f.queue[0].frame)) - f.done
		if f.blocked {
			bytes = min(bytes, f.excess())
		}
		if f.rate > 0 {
			soonest = min(soonest, bytes/f.rate)
		}
	}
	if math.IsInf(soonest, 1) {
		return
	}
	// The upper limit prevents an overflow. A call of drain that comes too early only schedules another one.
	d := max(time.Duration(math.Ceil(min(soonest, 3600)*float64(time.Second))), 1)
	if at := n.instantAfter(d); s.wakeAt == 0 || at < s.wakeAt {
		s.wakeAt = at
		n.After(d, func() {
			if s.wakeAt == at {
				s.wakeAt = 0
				n.drain()
			}
		})
	}
}

// drain passes on the frames whose last byte has been sent.
func (n *Net) drain() {
	s := &n.shaper
	s.advance(n.now)
	s.flows = slices.DeleteFunc(s.flows, func(f *flow) bool {
		for len(f.queue) > 0 && float64(len(f.queue[0].frame))-f.done < roundingError {
			o := f.queue[0]
			f.queue[0] = outgoing{}
			f.queue, f.bytes, f.done = f.queue[1:], f.bytes-len(o.frame), 0
			if o.number == 0 {
				n.transmitEnd(f.link, f.side)
			} else {
				n.transmit(f.link, f.side, o)
			}
		}
		if len(f.queue) > 0 {
			return false
		}
		n.unblock(f)
		n.release(f.link)
		return true
	})
	n.reshape()
}
