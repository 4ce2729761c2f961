package simnet

import "cmp"

// Prediction is the next event of a host that the driver will be given, whatever happens elsewhere.
type Prediction struct {
	Host  int
	Mono  int64 // the host's monotonic time at that event
	Link  ID    // the link on which Frame arrives; 0: the event is a deadline
	Frame []byte
}

// Predict returns one more event that is certain to happen, and false if there is none for now. It
// considers at most the given number of events, due up to until. It is called between two calls of
// Step, which later executes these events as usual. The Model must not change after the first call, no
// factor of Slow may be below 1, and no event may take time, as SetWork makes it.
//
// Anything that one host sends reaches another at least one minimum latency later. So among the
// events due before that, the first one of each host is the next to happen there. Nothing can
// change it any more. A deadline and the host's end of a link belong to the host alone. Cuts,
// silence and crashes are caused by functions, and Predict stops at the first function. A link is
// lost only by a frame sent into a cut, which no frame passes anyway.
func (n *Net) Predict(until int64, events int) (f Prediction, ok bool) {
	least := n.minLatency()
	if least == 0 || len(n.ready.events) > 0 {
		return Prediction{}, false
	}
	for len(n.due.events) > 0 && len(n.predicted)-n.predictedDone < events {
		e := &n.due.events[0]
		if e.at > until || e.at-n.now >= least || e.fixedOrder() ||
			len(n.predicted) > n.predictedDone && n.due.before(e, &n.predicted[len(n.predicted)-1]) {
			break
		}
		if n.predictedDone > len(n.predicted)/2 {
			n.predicted, n.predictedDone = append(n.predicted[:0], n.predicted[n.predictedDone:]...), 0
		}
		n.predicted = append(n.predicted, n.due.pop())
		e = &n.predicted[len(n.predicted)-1]
		h := &n.hosts[e.host()]
		if h.predicted++; h.predicted > 1 || h.paused {
			continue
		}
		f = Prediction{Host: int(h.id), Mono: h.clock.now(e.at)}
		switch e.class() {
		case evDeadline:
			if e.at == h.scheduled && h.reached(e.at) {
				return f, true
			}
		case evFrame:
			v := &n.payloads.slab[e.payload]
			if l := &n.links[v.link]; n.accepts(l, v.side) {
				f.Link, f.Frame = l.ends[v.side].id, v.frame
				return f, true
			}
		}
	}
	return Prediction{}, false
}

// minLatency returns the minimum latency between two hosts, 0 if it is unknown.
func (n *Net) minLatency() int64 {
	if n.opts.Distance != nil || n.opts.Spread == LogNormal {
		return 0
	}
	mean := int64(n.opts.Latency)
	return mean - int64(n.opts.Jitter*float64(mean))
}

// Order compares two links of a host. If frames leave on both at the same instant, Driver.Sent is called in
// this order. Unlike other methods, Order may be called while Step executes an event of another host.
func (n *Net) Order(host int, a, b ID) int {
	h := &n.hosts[host]
	x, _ := h.ref(a)
	y, _ := h.ref(b)
	return cmp.Or(cmp.Compare(x.peer, y.peer), cmp.Compare(x.dial, y.dial), cmp.Compare(x.side, y.side))
}

// nextLater returns the next event of a later instant, nil if there is none.
func (n *Net) nextLater() *event {
	if len(n.predicted) == n.predictedDone {
		if len(n.due.events) == 0 {
			return nil
		}
		return &n.due.events[0]
	}
	e := &n.predicted[n.predictedDone]
	if len(n.due.events) > 0 && n.due.before(&n.due.events[0], e) { // queued after Predict
		return &n.due.events[0]
	}
	return e
}

// popLater removes and returns the event that first returns.
func (n *Net) popLater() event {
	e := n.nextLater()
	if len(n.due.events) > 0 && e == &n.due.events[0] {
		return n.due.pop()
	}
	n.predictedDone++
	n.hosts[e.host()].predicted--
	return *e
}
