package memberlist

import (
	"context"
	"time"
)

const (
	// batchSize is the number of messages that a pacer lets through per period. That is more than one of memberlist's packets
	// usually holds.
	batchSize = 64

	// A burst is held up at most maxBatchPauses times, each for at most maxBatchPause. The total has to stay below the second by
	// which the last broadcast precedes Leave.
	maxBatchPauses, maxBatchPause = 4, 200 * time.Millisecond

	// calmPeriods is the number of periods without a full batch that end a burst. Sustained traffic has shorter gaps.
	calmPeriods = 8
)

// A pacer spreads the beginning of a burst over a few gossip intervals. It is not safe for concurrent use.
//
// memberlist needs several intervals even for a short burst, in which the application works through its inbox. A burst that
// is slightly larger than the inbox therefore fits. Delivered in one piece, it would lose its end on every member, and the
// retransmissions would find the inboxes full. The pauses are limited, so they do not limit the throughput.
type pacer struct {
	period time.Duration
	began  time.Time // the current period
	count  int       // the messages of the current period
	fullAt time.Time // when a period last had batchSize messages
	pauses int       // in the current burst
}

// wait waits until the next message may be delivered, and returns false if ctx is done first.
func (p *pacer) wait(ctx context.Context) bool {
	if time.Since(p.fullAt) > calmPeriods*p.period {
		p.pauses = 0
	}
	if rest := p.period - time.Since(p.began); rest > 0 && p.count >= batchSize && p.pauses < maxBatchPauses {
		p.pauses++
		if !sleep(ctx, rest) {
			return false
		}
	}
	if time.Since(p.began) >= p.period {
		p.began, p.count = time.Now(), 0
	}
	p.count++
	if p.count == batchSize {
		p.fullAt = time.Now()
	}
	return true
}

// followsBatch reports whether the current message continues a full batch.
func (p *pacer) followsBatch() bool { return time.Since(p.fullAt) < 2*p.period }
