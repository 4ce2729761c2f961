package calls

import "time"

const (
	// responseBudget is the total size of the responses that a caller lets one method prepare on one member, in bytes.
	responseBudget = 16 << 20

	// paceInterval is the time without a response after which a pace halves its estimate.
	paceInterval = 100 * time.Millisecond
)

// A pace holds back the requests of a method whose responses exceed MaxPayload. Without it, a caller on a slow link
// would fill the member's memory and the handler's Options.MaxConcurrent with responses that cannot be sent yet.
//
// The size of a response is not known in advance, so the estimate starts at the method's limit and then follows the
// responses. It also decays while no response is arriving: the calls are then waiting for their handlers rather than
// for the link, and those handlers may in turn be waiting for a call that is being held back. This is rule K14
// in DESIGN.md.
type pace struct {
	started   int         // number of requests that have an ID, and no response yet
	estimate  int         // expected size of a response, in bytes
	responded bool        // whether a response has begun to arrive in the current interval
	stopTimer func() bool // nil unless the interval is being timed
}

// allows reports whether one more request may start. Two always may, so that the link does not idle between responses.
func (p *pace) allows() bool {
	return p.estimate <= MaxPayload || p.started < max(responseBudget/p.estimate, 2)
}

// observe records the size of a response.
func (p *pace) observe(size uint64) {
	p.estimate, p.responded = max(int(min(size, maxSize)), p.estimate/2), true
}

func (p *pace) stop() {
	if p.stopTimer != nil {
		p.stopTimer()
	}
}

// timePace starts an interval of l's pace, unless one is running.
func (c *conn) timePace(l *lane) {
	p := &l.pace
	if p.stopTimer != nil {
		return
	}
	p.responded = false
	p.stopTimer = c.e.node.AfterFunc(paceInterval, func() {
		c.e.mu.Lock()
		defer c.e.mu.Unlock()
		p.stopTimer = nil
		if !p.responded && l.arriving.id == 0 {
			p.estimate /= 2
		}
		c.wakeWriter()
	})
}
