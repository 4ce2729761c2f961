package wire

// RollCall is a query of a roll call, or a batch of answers. The message with the same name in package gossippb documents
// the fields.
type RollCall struct {
	Caller, Incarnation, Round uint64

	Attempt uint64
	Holds   Mark
	Answers []Answer
}

// Answer is a RollCallAnswer of package gossippb.
type Answer struct {
	Mark  // only NodeID, Incarnation and Seq are sent
	Waits bool
	Peer  uint64
}

func appendRollCall(b []byte, c *RollCall) []byte {
	b, at := begin(b, routeRollCall)
	b = appendUint(b, rollCallCaller, c.Caller)
	b = appendUint(b, rollCallIncarnation, c.Incarnation)
	b = appendUint(b, rollCallRound, c.Round)
	b = appendUint(b, rollCallAttempt, c.Attempt)
	if m := c.Holds; m != (Mark{}) {
		b = appendIntegers(b, rollCallHolds, m.NodeID, m.Incarnation, m.Seq, m.Sponsor, m.Lasting)
	}
	for _, a := range c.Answers {
		waits := uint64(0)
		if a.Waits {
			waits = 1
		}
		b = appendIntegers(b, rollCallAnswers, a.NodeID, a.Incarnation, a.Seq, waits, a.Peer)
	}
	return end(b, at)
}

// decode merges the encoded message b into c.
func (c *RollCall) decode(b []byte) (err error) {
	r := reader{b: b}
	for err == nil && r.next() {
		switch r.tag {
		case rollCallCaller:
			c.Caller = r.v
		case rollCallIncarnation:
			c.Incarnation = r.v
		case rollCallRound:
			c.Round = r.v
		case rollCallAttempt:
			c.Attempt = r.v
		case rollCallHolds:
			m := &c.Holds
			err = scanIntegers(r.bytes(), &m.NodeID, &m.Incarnation, &m.Seq, &m.Sponsor, &m.Lasting)
		case rollCallAnswers:
			var a Answer
			var waits uint64
			err = scanIntegers(r.bytes(), &a.NodeID, &a.Incarnation, &a.Seq, &waits, &a.Peer)
			a.Waits = waits != 0
			c.Answers = append(c.Answers, a)
		}
	}
	if err != nil {
		return err
	}
	return r.err
}

// scanIntegers is the inverse of appendIntegers: it stores the varint field with the number i+1 of message b in fields[i].
func scanIntegers(b []byte, fields ...*uint64) error {
	r := reader{b: b}
	for r.next() {
		if i := r.tag>>3 - 1; r.tag&7 == typeVarint && i < uint64(len(fields)) {
			*fields[i] = r.v
		}
	}
	return r.err
}
