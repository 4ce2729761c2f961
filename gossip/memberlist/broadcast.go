package memberlist

import (
	"bytes"
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/events"
)

const (
	// fallbackTime is how long broadcasts stay with memberlist before the bridge tries Grapevine again.
	fallbackTime = 10 * time.Minute

	// refusalPause is how long broadcasts stay with memberlist after Grapevine has refused one.
	refusalPause = 10 * time.Second

	// maxRepairHops is the number of bridges through which a repair can pass before gossip resumes. Each holds it for up to an interval.
	maxRepairHops = 3

	// While memberlist takes the broadcasts, the application counts as endless after maxStreak full packets in a row that
	// each bring a new message. A packet with room counts as sparseStreak full ones.
	maxStreak, sparseStreak = 1024, 64
)

// A route says which protocols carry the application's broadcasts.
type route struct{ gossip, grapevine bool }

// A broadcaster carries the application's broadcasts. It is the Delegate of the real memberlist, and wraps the
// application's. It is safe for concurrent use.
//
// If the route includes gossip, memberlist takes messages from the application exactly as it would without the bridge,
// and Grapevine may get a copy. Otherwise the broadcaster drains the application's queue, and memberlist gets nothing
// but the retransmissions of bursts.
type broadcaster struct {
	Delegate
	conf      *Config
	node      func() *grapevine.Node
	roster    *roster
	log       *logger
	interval  time.Duration
	promptEnd *time.Timer // fires promptWindow after the last delivery
	identify  func([]byte) messageID

	inbox    *inbox
	order    *sequencer
	marks    marker
	packets  recentPackets
	repairs  *repairer
	outbox   outbox    // messages for Grapevine
	leftover leftovers // messages for memberlist that are no longer in the application's queue

	limit      atomic.Int64              // the capacity of memberlist's packets, in bytes
	refusedAt  atomic.Pointer[time.Time] // when Grapevine last refused a message
	isDraining atomic.Bool               // whether the holder of polling may hold it for long

	polling             sync.Mutex // held while calling the application's GetBroadcasts; guards the fields below
	hasStarted          bool       // whether memberlist would have called GetBroadcasts by now
	hasFinished         bool       // whether the member has published its last broadcast
	wasGossiping        bool       // whether the route included gossip at the last tick
	drain               drain
	rebroadcasts        *rebroadcasts
	searchedAt          time.Time // the last search of reportOversized
	streak              int
	rebroadcastsPackets bool      // whether the application has ever queued a message that had arrived in a packet
	endlessAt           time.Time // when the application's queue turned out to be endless; zero if it has been empty since
	headStartEnd        time.Time // before which gossip could overtake a published message; zero if none has been published
	retrans             retransmissions
	backlog             backlog
}

func newBroadcaster(b *bridge, broadcastID func([]byte) string) *broadcaster {
	c := &broadcaster{
		Delegate: b.conf.Delegate, conf: &b.conf, node: b.node, roster: b.roster, log: b.log, interval: gossipInterval(&b.conf),
		inbox: newInbox(b.conf.Delegate), promptEnd: time.NewTimer(promptWindow),
	}
	c.rebroadcasts, c.repairs = newRebroadcasts(c.interval, broadcastID), newRepairer(b)
	c.marks.node, c.marks.interval = b.node, c.interval
	c.order = newSequencer(b.node, c.interval, c.inbox.addBroadcast)
	c.identify, c.packets.counts.period = c.rebroadcasts.identify, rebroadcastWindow
	if broadcastID != nil {
		c.packets.counts.period = eventRetention
	}
	c.limit.Store(int64(packetLimit(c.conf)))
	c.outbox = outbox{refused: c.refused, added: make(chan struct{}, 1), flushes: make(chan chan struct{})}
	c.outbox.publish = func(ctx context.Context, data []byte, opts *events.Options) error {
		s := b.current.Load()
		if err := s.keys.update(); err != nil { // a member must not receive what is sent after its key was removed
			return err
		}
		c.marks.notePublishing(1)
		err := s.node.Publish(ctx, topic, data, opts)
		if err != nil {
			c.marks.notePublishing(-1)
		}
		return err
	}
	return c
}

// start starts the goroutines of c, which end when ctx is done.
func (c *broadcaster) start(ctx context.Context) {
	for _, run := range []func(context.Context){c.poll, c.deliverAll, c.inbox.runDirect, c.outbox.run, c.repairs.run} {
		go run(ctx)
	}
}

// route returns the current route. The caller holds c.polling.
func (c *broadcaster) route() route {
	counts, refusedAt := c.roster.census(), c.refusedAt.Load()
	if counts.peers <= 1 || c.hasFinished || refusedAt != nil && time.Since(*refusedAt) < refusalPause {
		return route{gossip: true}
	}
	// A refused member is a peer only if another member has let it in, and would read what is published.
	if _, err := c.node().GetInfo(fallbackKey); err == nil || !c.endlessAt.IsZero() || counts.refused > 0 {
		return route{gossip: true, grapevine: counts.native > 0}
	}
	return route{gossip: c.roster.needsGossip(), grapevine: true}
}

// queueEmptied records that the application's queue is empty. The caller holds c.polling.
func (c *broadcaster) queueEmptied(r route, now time.Time) {
	if finished := c.backlog.end(); len(finished) > 0 && r.grapevine {
		c.giveHeadStart(now)
		for _, data := range finished {
			c.outbox.add(message{data: data})
		}
	}
	c.rebroadcasts.queueEmptied(now)
	c.retrans.end = time.Time{}
}

// GetBroadcasts returns the messages that memberlist should send.
func (c *broadcaster) GetBroadcasts(overhead, limit int) (packet [][]byte) {
	if int64(limit) > c.limit.Load() {
		c.limit.Store(int64(limit))
	}
	// The two sources take turns to go first, so that a backlog in one delays the other by at most one packet.
	isLeftoverFirst := c.leftover.takeTurn()
	if isLeftoverFirst {
		packet = c.leftover.takePacket(overhead, limit)
	}
	// Waiting for a long drain would delay the responses to probes.
	if room := limit - packetSize(packet, overhead); room > overhead && !c.isDraining.Load() {
		packet = append(packet, c.takeIfGossiping(overhead, room)...)
	}
	if !isLeftoverFirst {
		packet = append(packet, c.leftover.takePacket(overhead, limit-packetSize(packet, overhead))...)
	}
	return packet
}

func (c *broadcaster) takeIfGossiping(overhead, limit int) [][]byte {
	c.polling.Lock()
	defer c.polling.Unlock()
	switch r := c.route(); {
	case r.gossip && time.Now().Before(c.headStartEnd): // gossip must not overtake the last events and their repairs; see sequencer
	case time.Now().Before(c.retrans.begin):
	case c.retrans.extra.size() > 0:
		c.retrans.pauseEnd = time.Now().Add(promptWindow) // packets of one round can arrive in any order
		return c.retrans.extra.takePacket(overhead, limit)
	case time.Now().Before(c.retrans.pauseEnd):
	case r.gossip || c.isRetransmitting():
		return c.takePacket(overhead, limit, r)
	}
	return nil
}

// takePacket takes one packet from the application, and publishes its new messages if r includes Grapevine. The caller
// holds c.polling.
func (c *broadcaster) takePacket(overhead, limit int, r route) [][]byte {
	packet, now, before := c.Delegate.GetBroadcasts(overhead, limit), time.Now(), c.rebroadcasts.tally
	if len(packet) == 0 && int64(limit) >= c.limit.Load() { // a smaller packet may just have been too small
		c.queueEmptied(r, now)
		c.rebroadcasts.expire(now)
		c.endlessAt = time.Time{}
	}
	if !r.grapevine || c.outbox.pending.isFull() {
		c.backlog.end()
		c.noteGossip(packet, 0)
		return packet
	}
	// Only native members need an event for a rebroadcast copy that is spreading by gossip, and every bridge would publish one.
	// If the application has never rebroadcast a message unchanged, whatever follows a delivery may be a changed copy.
	counts := c.roster.census()
	mayBeChanged := func(deliveries int) bool {
		return !c.rebroadcasts.isDeclared && c.rebroadcasts.tally.rebroadcast == 0 && !c.rebroadcastsPackets &&
			c.inbox.hasDeliveredSince(deliveries, now.Add(-2*c.interval))
	}
	var news, published [][]byte
	needsRetransmissions := r.gossip // even if the route changes, because a member that is catching up drops the events
	for _, data := range slices.Backward(packet) {
		k, id := c.classify(message{data: data, sends: 1}, true, now)
		isCopy := c.packets.take(id)
		c.rebroadcastsPackets = c.rebroadcastsPackets || isCopy
		if k == fresh {
			news = append(news, data)
		}
		switch {
		case k == lastRetransmission && !r.gossip:
			c.retrans.extra.fresh.push(message{data: bytes.Clone(data)})
		case k != fresh:
		case counts.native > 0 || !isCopy && (counts.legacy == 0 || !mayBeChanged(1)):
			if c.fitsEvent(data) {
				published = append(published, data)
			}
		default:
			c.rebroadcasts.withhold(data)
			needsRetransmissions = true
		}
	}
	// The events of a burst would compete with its gossip for the application's inbox; see backlog.
	isPostponed := c.backlog.isBurst(packet, len(news), limit) && counts.listed-1 <= c.conf.GossipNodes
	if r.gossip && counts.native == 0 && (isPostponed || len(news) >= minChanged && mayBeChanged(burstSize)) {
		for _, data := range published {
			c.rebroadcasts.withhold(data)
			if isPostponed {
				c.backlog.postpone(data)
			}
		}
		published = nil
	}
	if needsRetransmissions && len(news) > 0 {
		needed := time.Duration(transmissions(c.conf, counts.members)) * c.interval
		if r.gossip && !hasRoom(news, limit) {
			needed += max(c.retrans.end.Sub(now), 0) // the earlier packets of a burst are waiting too
		}
		c.leaveToMemberlist(now, needed)
	}
	c.noteGossip(news, len(published)) // before the events are counted
	if len(published) > 0 && c.headStartEnd.IsZero() {
		c.headStartEnd = now.Add(c.repairs.patience + c.interval) // subscribers hold the first events after a restart
	}
	for _, data := range published {
		c.outbox.add(message{data: bytes.Clone(data)})
	}
	if !r.gossip && !hasRoom(news, limit) {
		c.retrans.hasMore = true
		c.promptEnd.Reset(0)
	}
	switch {
	case c.rebroadcasts.tally.since(before).fresh == 0, !r.gossip:
		c.streak = 0
	case hasRoom(packet, limit):
		c.streak += sparseStreak
	default:
		c.streak++
	}
	if c.streak >= maxStreak && c.endlessAt.IsZero() {
		c.setEndless(now)
	}
	return packet
}

// noteGossip updates the member's mark for the messages of a packet, unless those are rebroadcast copies. The member is about to publish
// the given number of them.
func (c *broadcaster) noteGossip(messages [][]byte, events int) {
	if own := c.order.countOwn(messages); own > 0 || events > 0 {
		c.marks.noteGossip(events, own > events)
	}
}

func (c *broadcaster) fitsEvent(data []byte) bool {
	if len(data) > events.MaxPayload {
		c.log.warn("a broadcast has %d bytes, but Grapevine's limit is %d; memberlist gossips it, so native members miss it",
			len(data), events.MaxPayload)
	}
	return len(data) <= events.MaxPayload
}

func (c *broadcaster) setEndless(now time.Time) {
	c.endlessAt, c.streak = now, 0
	c.log.warn("falling back to memberlist's gossip, because GetBroadcasts always has something to send")
}

// poll takes the application's broadcasts at memberlist's gossip interval, until ctx is done.
func (c *broadcaster) poll(ctx context.Context) {
	for ticks := time.Tick(c.interval); ; {
		select {
		case <-ticks:
			c.tick(time.Now())
		case <-c.promptEnd.C:
			c.polling.Lock()
			c.tryDrain()
			c.polling.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

func (c *broadcaster) tick(now time.Time) {
	c.polling.Lock()
	defer c.polling.Unlock()
	c.hasStarted = true
	counts := c.roster.census()
	if counts.legacy == 0 && now.Sub(c.endlessAt) > fallbackTime {
		c.endlessAt = time.Time{}
	}
	c.checkRebroadcasts(now)
	c.rebroadcasts.tick()
	r := c.route()
	if r.gossip && !c.wasGossiping {
		c.repairs.hurry() // before gossip overtakes the drained messages
	}
	c.wasGossiping = r.gossip
	switch {
	case c.outbox.pending.isFull(): // the messages wait in the application's queue, which may replace or prune them
	case c.mayDrain(r) || c.drain.passes > 0:
		if c.drainQueue(r) == emptied {
			c.rebroadcasts.expire(now)
			c.reportOversized(r, now)
		}
	case r.grapevine && counts.listed <= 1: // memberlist has no member to gossip with, and so does not ask
		c.takePacket(messageOverhead, int(c.limit.Load()), r)
	}
}

// reportOversized occasionally asks an empty queue for the messages that fit no packet. On memberlist, they stay in the
// queue forever, without an error. The bridge does not send them either, so that an application behaves the same in both
// modes. The caller holds c.polling.
func (c *broadcaster) reportOversized(r route, now time.Time) {
	limit := int(c.limit.Load())
	if limit >= maxMessage || now.Sub(c.searchedAt) < warnInterval {
		return
	}
	c.searchedAt = now
	for _, data := range c.Delegate.GetBroadcasts(messageOverhead, maxMessage) {
		if len(data) > max(limit, c.conf.UDPBufferSize) {
			c.log.warn("a broadcast of %d bytes is not sent, because it exceeds Config.UDPBufferSize; use SendReliable", len(data))
		} else { // it has just been queued, or is at the limit
			c.drain.add([][]byte{data})
		}
	}
	c.drainQueue(r)
}

// drainQueue tries to empty the application's queue, and then sends its messages along r. The caller holds c.polling.
func (c *broadcaster) drainQueue(r route) drainState {
	c.isDraining.Store(true)
	defer c.isDraining.Store(false)
	c.retrans.extra = leftovers{}
	isFresh := c.rebroadcasts.isFresh
	switch {
	case c.isRetransmitting():
		c.drain.fresh, c.retrans.hasMore = burstSize+1, false // whatever is fresh continues the burst
	case !c.retrans.end.IsZero(): // the retransmissions have reached a limit, so the queue has to be emptied
		isFresh = nil
	}
	state, now := c.drain.pass(c.Delegate, int(c.limit.Load()), isFresh), time.Now()
	switch state {
	case unfinished:
		return state
	case emptied, burst:
		for _, m := range c.drain.messages {
			c.send(m.message, r, now)
		}
		if state == emptied {
			c.queueEmptied(r, now)
		} else {
			if c.retrans.end.IsZero() { // a member gossips its copy if a retransmission arrives before it has drained that
				c.retrans.begin = now.Add(2 * c.interval)
			}
			c.restoreTransmissions(c.drain.messages)
			needed := gossipTime(c.conf, c.roster.census().members, c.drain.messages)
			c.leaveToMemberlist(now, max(c.retrans.end.Sub(now), 2*c.interval)+2*needed) // later messages take a part of the packets
		}
	case endless:
		c.setEndless(now)
		r = c.route()
		kept, dropped := c.drain.leftovers()
		for _, m := range kept {
			c.send(m, r, now)
		}
		if dropped > 0 {
			c.log.warn("GetBroadcasts has returned more than %d bytes in a row; %d messages are sent only if it returns them again",
				maxBacklog, dropped)
		}
	}
	c.drain = drain{}
	return state
}

// send sends a message that a drain has taken from the application. The caller holds c.polling.
func (c *broadcaster) send(m message, r route, now time.Time) {
	k, id := retransmission, messageID(0)
	if r.grapevine {
		k, id = c.classify(m, r.gossip, now)
	}
	shouldPublish := k == fresh
	switch {
	case r.gossip:
	case !c.fitsEvent(m.data), c.rebroadcasts.isWithheld(m.data): // gossip has to finish what it has begun
		r.gossip = true
	case c.packets.take(id) || k == lateRebroadcast:
		// This is a copy of a message that the other members may be missing too, but every bridge would publish one.
		r.gossip, shouldPublish = true, k != rebroadcast && c.roster.census().native > 0
	case shouldPublish:
		c.giveHeadStart(now)
	}
	if r.gossip {
		c.handOver(m)
		m.sends = 0
	}
	if shouldPublish && c.fitsEvent(m.data) {
		c.outbox.add(m)
	}
}

// giveHeadStart holds back gossip until a message that is published now has had time to be repaired. The caller holds c.polling.
func (c *broadcaster) giveHeadStart(now time.Time) {
	hops := min(bits.Len(uint(c.roster.census().members-1)), maxRepairHops)
	c.headStartEnd = now.Add(c.repairs.patience + time.Duration(hops)*c.interval)
}

// handOver gives memberlist a message that has already been taken from the application.
func (c *broadcaster) handOver(m message) {
	switch limit := int(c.limit.Load()) - messageOverhead; {
	case m.sends == 0:
	case len(m.data) > limit:
		c.log.warn("dropping a broadcast of %d bytes, because GetBroadcasts must return at most %d", len(m.data), limit)
	case c.leftover.size() >= maxBacklog:
		c.log.warn("dropping a broadcast, because %d bytes are waiting for memberlist's gossip", maxBacklog)
	default:
		c.leftover.fresh.push(m)
	}
}

// refused leaves a message, and those of the next few seconds, to memberlist.
func (c *broadcaster) refused(m message, err error) {
	now := time.Now()
	c.refusedAt.Store(&now)
	c.handOver(m)
	c.log.warn("falling back to memberlist's gossip, because Grapevine has refused a broadcast: %v", err)
}

// checkRebroadcasts makes all bridges fall back to gossip if the application changes what it rebroadcasts. A local
// decision would not do, because a member that only originates messages sees no sign of that. The caller holds c.polling.
func (c *broadcaster) checkRebroadcasts(now time.Time) {
	if !c.rebroadcasts.isMultiplying(now) {
		return
	}
	if c.rebroadcasts.isDeclared {
		c.log.warn("many members send broadcasts with new IDs in response to each other; " +
			"if those are rebroadcast copies, Options.BroadcastID must return the ID of the original")
		return
	}
	if _, err := c.node().GetInfo(fallbackKey); err == nil {
		return
	}
	c.log.warn("all bridges are falling back to memberlist's gossip for %v, because the application keeps sending new "+
		"messages instead of rebroadcasting promptly and unchanged; if those are copies, set Options.BroadcastID", fallbackTime)
	if err := c.node().AddInfo(fallbackKey, nil, fallbackTime); err != nil {
		c.refusedAt.Store(&now)
	}
}

// tryDrain drains the queue between two ticks, if that is allowed. The caller holds c.polling.
func (c *broadcaster) tryDrain() (taken tally, isEmpty bool) {
	r, before := c.route(), c.rebroadcasts.tally
	isEmpty = c.hasStarted && c.mayDrain(r) && c.drain.passes == 0 && !c.outbox.pending.isFull() && c.drainQueue(r) == emptied
	return c.rebroadcasts.tally.since(before), isEmpty
}

// finish publishes the messages that have been taken from the application, and with takeRest also those in its queue. It
// leaves later broadcasts to memberlist. It returns early if ctx is done, because GetBroadcasts may need a lock that the
// caller holds.
func (c *broadcaster) finish(ctx context.Context, takeRest bool) {
	taken := make(chan struct{})
	go func() {
		defer close(taken)
		c.polling.Lock()
		defer c.polling.Unlock()
		if r := c.route(); r.grapevine && (takeRest && c.endlessAt.IsZero() || c.drain.passes > 0) {
			for state := unfinished; state == unfinished || state == burst; state = c.drainQueue(r) {
				c.retrans.limit = 0 // the member will not stay for the retransmissions
			}
		}
		c.hasFinished = true
	}()
	select {
	case <-taken:
		c.outbox.flush(ctx)
	case <-ctx.Done():
	}
}
