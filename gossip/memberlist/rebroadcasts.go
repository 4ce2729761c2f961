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

	// maxTracked bounds each of the maps of rebroadcasts. Forgetting a message only causes a duplicate.
	maxTracked = 1 << 16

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
// members. But the application may also have its own reason to send the same bytes. A message is therefore suppressed only
// once per delivery, and only if the application queued it during NotifyMsg, usually rebroadcasts promptly, or has it gossiped
// anyway. An application that rebroadcasts has to ignore duplicates, so it loses nothing.
type rebroadcasts struct {
	seed       maphash.Seed
	waveLength time.Duration

	queued     map[uint64]int      // how often the queue has returned each message since it was last empty
	withheld   map[uint64]bool     // those of them that only gossip carries
	recent     map[uint64]delivery // the messages that Grapevine has carried recently
	delivering uint64              // the hash of the message that NotifyMsg is handling, or 0
	emptyAt    time.Time           // when the queue was last empty
	trust      int

	// Changed copies look like new messages. They show in two ways: as a reply, which is a new message that is queued
	// during NotifyMsg, and as a wave, in which many members send something new but nothing is rebroadcast.
	replies, waves int  // the evidence of each kind
	hasDelivered   bool // since the last tick
	wave           wave
	tally          tally
}

type delivery struct {
	at      time.Time
	wasSent bool // whether the application has queued the message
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

func newRebroadcasts(gossipInterval time.Duration) *rebroadcasts {
	return &rebroadcasts{
		seed: maphash.MakeSeed(), waveLength: 3 * gossipInterval,
		queued: make(map[uint64]int), withheld: make(map[uint64]bool), recent: make(map[uint64]delivery),
	}
}

// beginDelivery records that Grapevine has carried data, which the application is about to receive.
func (r *rebroadcasts) beginDelivery(from gossip.NodeID, data []byte, now time.Time) {
	r.delivering = maphash.Bytes(r.seed, data)
	if _, isDuplicate := r.recent[r.delivering]; !isDuplicate {
		r.remember(r.delivering, delivery{at: now})
	}
	if r.endWave(now); r.wave.senders == nil {
		r.wave = wave{now.Add(r.waveLength), make(map[gossip.NodeID]bool), r.tally}
	}
	r.wave.senders[from] = true
}

// endDelivery records what the application had queued on its own just before the delivery, and what it queued during it.
func (r *rebroadcasts) endDelivery(before, during tally) {
	r.delivering, r.hasDelivered = 0, true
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
	if r.hasDelivered {
		r.replies, r.hasDelivered = max(r.replies-1, 0), false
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
	if r.endWave(now); r.replies < maxEvidence && r.waves < maxWaves {
		return false
	}
	r.replies, r.waves = 0, 0
	return true
}

// shouldPublish records that the application's queue has returned data, and reports whether Grapevine has yet to carry it.
func (r *rebroadcasts) shouldPublish(data []byte, isGossiped bool, now time.Time) bool {
	hash := maphash.Bytes(r.seed, data)
	if len(r.queued) >= maxTracked {
		clear(r.queued)
		clear(r.withheld)
	}
	if r.queued[hash]++; r.queued[hash]%maxRepeats != 1 {
		return false // a retransmission
	}
	d, isRecent := r.recent[hash]
	r.remember(hash, delivery{now, true})
	isCopy, isTrusted := isRecent && !d.wasSent, r.trust >= minTrust
	switch {
	case isCopy && isGossiped:
		isTrusted = true
	case hash == r.delivering, isCopy && r.emptyAt.Sub(d.at) < promptWindow:
		isTrusted = isTrusted || hash == r.delivering
		r.trust = min(r.trust+1, maxTrust)
	case isCopy && isTrusted:
		r.trust--
	default:
		r.tally.fresh++
		return true
	}
	r.tally.rebroadcast++
	return !isTrusted
}

// withhold records that data has not been published, although shouldPublish has returned true.
func (r *rebroadcasts) withhold(data []byte) { r.withheld[maphash.Bytes(r.seed, data)] = true }

func (r *rebroadcasts) isWithheld(data []byte) bool {
	return len(r.withheld) > 0 && r.withheld[maphash.Bytes(r.seed, data)]
}

func (r *rebroadcasts) remember(hash uint64, d delivery) {
	if len(r.recent) >= maxTracked {
		clear(r.recent)
	}
	r.recent[hash] = d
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
	maps.DeleteFunc(r.recent, func(_ uint64, d delivery) bool { return now.Sub(d.at) > rebroadcastWindow })
}
