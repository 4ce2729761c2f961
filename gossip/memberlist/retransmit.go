package memberlist

import "time"

// maxLater is the number of further messages that end the retransmissions of a burst. Such a rate is beyond memberlist's, so the
// application's queue would grow without limit.
const maxLater = 4096

// retransmissions is the state of a broadcaster that leaves retransmissions to memberlist, although Grapevine reaches every member.
//
// A burst can overflow an application's inbox, and NotifyMsg cannot report that. The broadcaster therefore takes each message of
// a burst from the queue only once, to publish it, and memberlist gossips the remaining transmissions. Repeating them in any other way
// would be wrong, because only the queue knows which messages have been replaced. The same applies to the messages that memberlist
// has begun to gossip when the last legacy or suspected member disappears.
type retransmissions struct {
	begin    time.Time // before which memberlist sends nothing
	end      time.Time // when the broadcaster empties the queue; zero if it has been empty since the last burst
	limit    int       // the number of queued messages at which it does so sooner
	hasMore  bool      // whether memberlist's last packet was mostly fresh, so that the burst may have grown
	pauseEnd time.Time // before which memberlist takes nothing from the queue

	// Publishing uses up one transmission of each message, so memberlist sends the last one twice. The field extra holds those
	// messages. They are sent or dropped before anything else is taken from the application, which might replace them.
	extra leftovers
}

// The callers of the methods in this file hold c.polling.

// isRetransmitting reports whether memberlist takes from the queue whatever the route.
func (c *broadcaster) isRetransmitting() bool {
	return time.Now().Before(c.retrans.end) && len(c.rebroadcasts.queued) < c.retrans.limit
}

// mayDrain reports whether the broadcaster itself takes the next messages from the queue.
func (c *broadcaster) mayDrain(r route) bool {
	return !r.gossip && (c.retrans.hasMore || !c.isRetransmitting())
}

// leaveToMemberlist lets memberlist take the retransmissions from the queue for at least d.
func (c *broadcaster) leaveToMemberlist(now time.Time, d time.Duration) {
	if c.retrans.end.IsZero() {
		c.retrans.limit, c.retrans.hasMore = len(c.rebroadcasts.queued)+maxLater, false
	}
	if end := now.Add(d); end.After(c.retrans.end) {
		c.retrans.end = end
	}
}

// restoreTransmissions makes up for the transmissions that the drain of a burst has used beyond the first. The queue fills the last
// packet with them, and a small cluster has no others.
func (c *broadcaster) restoreTransmissions(burst []*drained) {
	most := transmissions(c.conf, c.roster.census().members)
	for _, m := range burst {
		if m.sends > 1 { // the last transmission is sent twice
			c.retrans.extra.fresh.push(message{data: m.data, sends: m.sends - 1 + m.sends/most})
		}
	}
}

// classify calls rebroadcasts.classify with the number of times that the queue can return one message, and tells the backlog.
func (c *broadcaster) classify(m message, isGossiped bool, now time.Time) (cause, messageID) {
	most := maxRepeats
	if !c.retrans.end.IsZero() { // the queue may not be empty for minutes, in which the same bytes can be queued again
		most = transmissions(c.conf, c.roster.census().members)
	}
	k, id := c.rebroadcasts.classify(m, most, isGossiped, now)
	c.backlog.note(m.data, k)
	return k, id
}
