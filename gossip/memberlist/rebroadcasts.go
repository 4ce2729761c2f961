package memberlist

import (
	"hash/maphash"
	"maps"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// A copy is prompt if the application has queued it within promptWindow of its delivery, and late if it has done so within
	// rebroadcastWindow. After that, it is a new message.
	promptWindow, rebroadcastWindow = 20 * time.Millisecond, time.Second

	// Each prompt copy earns one unit of trust, and each late one uses one. Copies are suppressed from minTrust on.
	minTrust, maxTrust = 2, 1024

	// An application is known to change what it rebroadcasts after three replies, each of which fades within eight ticks,
	// or after maxWaves. A wave must have more senders than memberlist sends copies, or it costs no more than gossip.
	replyEvidence, maxEvidence = 8, 3 * 8
	minWave, maxWaves          = 9, 3
)

// rebroadcasts decides which of the application's broadcasts need publishing. It is not safe for concurrent use.
//
// On memberlist, a message spreads because each member queues it again when it first receives it. Grapevine has already
// delivered the message to everyone, so publishing these rebroadcast copies would multiply the traffic by the number of
// members. With Options.BroadcastID, the application says which messages are copies.
//
// Otherwise a copy has the same bytes, but the application may also have its own reason to send them. A message is therefore
// suppressed only once per delivery, and only if the application queued it during NotifyMsg, usually rebroadcasts promptly, or has
// it gossiped anyway. An application that rebroadcasts has to ignore duplicates, so it loses nothing.
type rebroadcasts struct {
	identify   func([]byte) messageID
	isDeclared bool // whether identify calls Options.BroadcastID
	seed       maphash.Seed
	waveLength time.Duration

	queued     map[uint64]int         // how often the queue has returned each message since it was last empty, by hash
	withheld   map[uint64]bool        // those of them that only gossip carries
	recent     map[messageID]delivery // the messages that Grapevine has carried recently
	delivering messageID              // the message that NotifyMsg is handling, or 0
	emptyAt    time.Time              // when the queue was last empty
	trust      int

	// Changed copies look like new messages. They show in two ways: as a reply, which is a new message that is queued
	// during NotifyMsg, and as a wave, in which many members send something new but nothing is rebroadcast.
	replies, waves int // the evidence of each kind
	deliveries     int // since the last tick
	wave           wave
	tally          tally
}

// A messageID is a hash that a message shares with its rebroadcast copies. It is 0 for a message that has no copies.
type messageID uint64

// A cause says why the application's queue has returned a message.
type cause int

const (
	retransmission cause = iota
	lastRetransmission
	fresh           // it has to be published
	rebroadcast     // Grapevine has delivered it to everyone
	lateRebroadcast // it is probably a copy from a burst, which the application has needed a while to work through
)

type delivery struct {
	at      time.Time
	wasSent bool // whether the application has queued the message
	inBurst bool
}

// A tally counts the distinct messages that the application has queued.
type tally struct{ fresh, rebroadcast int }

func (t tally) since(before tally) tally {
	return tally{t.fresh - before.fresh, t.rebroadcast - before.rebroadcast}
}

type wave struct {
	end     time.Time
	senders map[gossip.NodeID]bool // nil between waves
	before  tally
}

// newRebroadcasts returns a rebroadcasts for the given Options.BroadcastID, which may be nil.
func newRebroadcasts(gossipInterval time.Duration, broadcastID func([]byte) string) *rebroadcasts {
	seed := maphash.MakeSeed()
	identify := func(data []byte) messageID {
		if broadcastID == nil {
			return messageID(maphash.Bytes(seed, data))
		}
		if id := broadcastID(data); id != "" {
			return messageID(maphash.String(seed, id))
		}
		return 0
	}
	return &rebroadcasts{
		identify: identify, isDeclared: broadcastID != nil, seed: seed, waveLength: 3 * gossipInterval,
		queued: make(map[uint64]int), withheld: make(map[uint64]bool), recent: make(map[messageID]delivery),
	}
}

// beginDelivery records that Grapevine has carried a message, which the application is about to receive. A paced message
// continues a burst of an earlier tick.
func (r *rebroadcasts) beginDelivery(from gossip.NodeID, id messageID, isPaced bool, now time.Time) {
	if id == 0 {
		return
	}
	r.delivering, r.deliveries = id, r.deliveries+1
	if _, isDuplicate := r.recent[id]; !isDuplicate || r.isDeclared {
		r.remember(id, delivery{at: now, inBurst: isPaced || r.deliveries > burstSize})
	}
	r.endWave(now)
	if r.wave.senders == nil {
		r.wave = wave{now.Add(r.waveLength), make(map[gossip.NodeID]bool), r.tally}
	}
	r.wave.senders[from] = true
}

// endDelivery records what the application had queued on its own just before the delivery, and what it queued during it.
func (r *rebroadcasts) endDelivery(before, during tally) {
	r.delivering = 0
	switch {
	case before.fresh > 0: // a concurrent writer also queues messages during deliveries
		r.replies = max(r.replies-replyEvidence, 0)
	case during.fresh > 0 && during.rebroadcast == 0:
		r.replies += replyEvidence
	}
}

// tick lets the evidence of replies fade by one delivery, if there has been any since the last call. The deliveries of one
// tick count only once, because changed copies of one message arrive from every member.
func (r *rebroadcasts) tick() {
	if r.deliveries > 0 {
		r.replies, r.deliveries = max(r.replies-1, 0), 0
	}
}

func (r *rebroadcasts) endWave(now time.Time) {
	if r.wave.senders == nil || now.Before(r.wave.end) {
		return
	}
	switch senders, sent := len(r.wave.senders), r.tally.since(r.wave.before); {
	case 4*sent.rebroadcast >= senders:
		r.waves = 0
	case senders >= minWave && sent.fresh > 0:
		r.waves++
	}
	r.wave = wave{}
}

// isMultiplying reports whether the application changes what it rebroadcasts. If so, it resets the evidence.
func (r *rebroadcasts) isMultiplying(now time.Time) bool {
	r.endWave(now)
	if r.replies < maxEvidence && r.waves < maxWaves {
		return false
	}
	r.replies, r.waves = 0, 0
	return true
}

// isFresh predicts whether classify will find data to be fresh.
func (r *rebroadcasts) isFresh(data []byte) bool {
	if r.queued[maphash.Bytes(r.seed, data)] > 0 {
		return false
	}
	d, isRecent := r.recent[r.identify(data)]
	return !isRecent || d.wasSent
}

// classify records that the application's queue has returned a message m.sends times. A message that has been returned more than
// most times has been queued again. The result id is 0 for a retransmission.
func (r *rebroadcasts) classify(m message, most int, isGossiped bool, now time.Time) (_ cause, id messageID) {
	hash := maphash.Bytes(r.seed, m.data)
	if len(r.queued) >= maxTracked {
		clear(r.queued)
		clear(r.withheld)
	}
	was := r.queued[hash]
	r.queued[hash] += m.sends
	if was > 0 && (was-1)/most == (was-1+m.sends)/most {
		if r.queued[hash] == most {
			return lastRetransmission, 0
		}
		return retransmission, 0
	}
	id = r.identify(m.data)
	d, isRecent := r.recent[id]
	if !r.isDeclared {
		r.remember(id, delivery{at: now, wasSent: true})
	}
	isCopy, isTrusted := isRecent && !d.wasSent, r.trust >= minTrust
	switch {
	case isCopy && (isGossiped || r.isDeclared):
		isTrusted = true
	case isCopy && r.emptyAt.Sub(d.at) < promptWindow, !r.isDeclared && id == r.delivering:
		isTrusted = isTrusted || id == r.delivering
		r.trust = min(r.trust+1, maxTrust)
	case isCopy && isTrusted:
		r.trust--
	case isCopy && d.inBurst:
		r.tally.rebroadcast++
		return lateRebroadcast, id
	default:
		r.tally.fresh++
		return fresh, id
	}
	r.tally.rebroadcast++
	if !isTrusted {
		return fresh, id
	}
	return rebroadcast, id
}

// withhold records that data has not been published, although it is fresh.
func (r *rebroadcasts) withhold(data []byte) { r.withheld[maphash.Bytes(r.seed, data)] = true }

func (r *rebroadcasts) isWithheld(data []byte) bool {
	return len(r.withheld) > 0 && r.withheld[maphash.Bytes(r.seed, data)]
}

func (r *rebroadcasts) remember(id messageID, d delivery) {
	if len(r.recent) >= maxTracked {
		clear(r.recent)
	}
	r.recent[id] = d
}

// queueEmptied records that the application's queue is empty, so the next appearance of a message is not a retransmission.
func (r *rebroadcasts) queueEmptied(now time.Time) {
	r.emptyAt = now
	if len(r.queued) > 0 {
		r.queued, r.withheld = make(map[uint64]int), make(map[uint64]bool)
	}
}

// expire forgets the deliveries that the application has had time to rebroadcast. Its queue must be empty.
func (r *rebroadcasts) expire(now time.Time) {
	maps.DeleteFunc(r.recent, func(_ messageID, d delivery) bool {
		return now.Sub(d.at) > eventRetention || now.Sub(d.at) > rebroadcastWindow && !d.inBurst && !r.isDeclared
	})
}
