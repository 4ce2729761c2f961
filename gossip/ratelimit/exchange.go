package ratelimit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// The budget is the number of bytes per second that the reports of all nodes should take together. Every node
	// receives every report, so this is also the traffic of each node. It is minBudget for up to fewTenants active
	// tenants, and grows by tenantBudget for each further one, which pays for three records a second. Reporting less
	// often saves traffic only if a tenant makes several requests between two reports, so with many light tenants a
	// fixed budget would cost accuracy and save nothing.
	minBudget    = 64_000
	maxBudget    = 700_000
	fewTenants   = 5000
	tenantBudget = 40

	// The interval between a node's reports is the shortest that stays within the budget. At maxInterval, reports grow
	// beyond the budget instead. They are truncated only to stay within maxBudget.
	minInterval = 250 * time.Millisecond
	maxInterval = 4 * time.Second

	// reportOverhead estimates the traffic that a report causes beyond its value, in bytes.
	reportOverhead = 100

	// The size limit of a report's value stays within these bounds, in bytes, however many nodes share the budget.
	minReportSize = 256
	maxReportSize = 512 << 10

	// Reports count toward Limits.Bytes and Limits.WriterBytes, and clients may be able to inflate them by inventing names. A
	// report therefore exceeds smallReportSize, or its share of minBudget, only as far as the reports of all nodes stay within one
	// part in limitParts of those limits, and leave the application half of the free space.
	smallReportSize = 32 << 10
	limitParts      = 16

	// reportTTL is how long a report remains if its writer has nothing more to say. It expires instead of being
	// deleted, so that it leaves no tombstone.
	reportTTL = 10 * time.Second

	// stallTimeout is how long the write of a report may wait before the node considers itself unheard.
	stallTimeout = time.Second
)

var errStalled = errors.New("write of a report is waiting for the node to start, or for Limits.WriteRate or queue capacity")

// exchange is the state of a limiter's reports. The node reports in rounds, which start with a request and continue
// until there is nothing to report.
type exchange struct {
	timer    clock.Timer // starts the next round; nil unless a round is scheduled or running
	sequence uint64
	queue    []*bucket // the buckets for the next report
	sent     []*bucket // the buckets of the previous report

	// isShared says that a snapshot has included the previous report's requests, which another may therefore bring back.
	isShared bool

	// countsFrom is when the limiter was created, or has last adopted a snapshot. The requests in reports up to then may
	// already be part of the snapshot or, because those reports arrive in any order, of another's used tokens.
	countsFrom time.Duration

	writing      bool
	writingSince time.Duration

	reporters map[string]reporter // the nodes that have reported recently, including this one, by key
}

// A reporter describes a node's latest report.
type reporter struct {
	sequence uint64
	size     int
	at       time.Duration
}

// enqueue includes b in the next report. The caller must hold l.mu.
func (l *Limiter) enqueue(b *bucket) {
	if !b.queued {
		b.queued = true
		l.exchange.queue = append(l.exchange.queue, b)
	}
}

// startReporting starts a round immediately, unless one is due anyway. The caller must hold l.mu.
func (l *Limiter) startReporting() {
	if l.exchange.timer == nil && l.ctx.Err() == nil {
		l.observeCluster()
		l.exchange.timer = l.g.Clock().AfterFunc(0, l.startRound)
	}
}

// observeCluster updates what the limiter knows about the members. The caller must hold l.mu.
func (l *Limiter) observeCluster() {
	version := l.view.Version()
	if version == l.viewVersion {
		return
	}
	living := l.view.Living()
	l.viewVersion, l.rules.nodes, l.table.salt = version, float64(max(len(living), 1)), uint64(l.g.GetNodeID())
	l.repairs.keep(living)
}

// startRound runs a round on a new goroutine, because a write may block and the function of a timer must not.
func (l *Limiter) startRound() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.goroutines.Go(l.round)
	}
}

// round writes a report and schedules the next round, unless there is nothing to report.
func (l *Limiter) round() {
	x := &l.exchange
	l.mu.Lock()
	l.observeCluster()
	records := l.collect()
	if len(records) == 0 {
		x.timer = nil
		l.mu.Unlock()
		return
	}
	x.sequence++
	x.writing, x.writingSince = true, l.now()
	sequence, size := x.sequence, l.reportSize(limitParts)
	l.mu.Unlock()

	key := l.key(l.g.GetNodeID())
	size, written, err := writeWithin(sequence, records, size, func(value []byte) error { return l.put(key, value) })

	l.mu.Lock()
	defer l.mu.Unlock()
	x.writing = false
	if l.ctx.Err() != nil {
		return
	}
	l.setError(err)
	if err == nil {
		l.postpone(records[written:])
		l.noteReport(key, sequence, size)
	}
	l.adjustInterval()
	x.timer = l.g.Clock().AfterFunc(l.rules.interval, l.startRound)
}

// key returns the key of a node's reports.
func (l *Limiter) key(id gossip.NodeID) string { return l.prefix + strconv.FormatUint(uint64(id), 10) }

// postpone keeps the admitted requests of the tenants that did not fit in a report for a later one. It drops those that
// the bucket has long refilled, because the peers would take them for a burst. The caller must hold l.mu.
func (l *Limiter) postpone(omitted []draft) {
	l.stats.Omitted += uint64(len(omitted))
	for _, rec := range omitted {
		b := l.table.byID[rec.id]
		if b == nil {
			continue
		}
		used := max(b.limit-b.tokens, 0)
		late := min(b.sent.admitted, uint64(math.Ceil(used+b.slack(&l.rules))))
		b.sent.admitted -= late
		b.pending.admitted += late
		if late > 0 {
			b.postponed = min(rec.postponed, math.MaxUint16-1) + 1
		}
		if late > 0 && used > 0 || float64(rec.used) > b.slack(&l.rules) {
			l.enqueue(b)
		}
	}
}

// flush queues a last report without waiting for the next round, because the limiter closes or the node leaves.
func (l *Limiter) flush() {
	l.mu.Lock()
	x := &l.exchange
	if len(x.queue) == 0 || l.rules.unheard {
		l.mu.Unlock()
		return
	}
	x.sequence++
	sequence := x.sequence
	records := l.collect()
	size := l.reportSize(1) // no later report can take the tenants that this one omits
	l.mu.Unlock()

	// The write is not ephemeral, because the node would delete it when it leaves. It is best effort.
	key := l.key(l.g.GetNodeID())
	_, written, err := writeWithin(sequence, records, size, func(value []byte) error { return l.g.AddInfo(key, value, reportTTL) })
	if err == nil && written < len(records) {
		l.warn(fmt.Errorf("the last report omits %d of %d tenants, because %s", len(records)-written, len(records), reportLimits),
			"Stop sending requests to a node a few seconds before it shuts down. Those tenants may use their limits again.")
	}
}

// A draft is a record that may not fit in the report.
type draft struct {
	record
	postponed uint16  // see bucket.postponed
	weight    float64 // the tenant's use and demand, relative to its limit; grows with postponed, so that no request waits forever
}

// collect completes the previous round, and returns the records for the next report. The caller must hold l.mu.
func (l *Limiter) collect() []draft {
	x, now := &l.exchange, l.now()
	for _, b := range x.sent {
		b.advance(&l.rules, now)
		b.own += float64(b.sent.admitted + b.sent.refused)
		b.sent = counts{}
	}
	records := make([]draft, 0, len(x.queue))
	for _, b := range x.queue {
		b.advance(&l.rules, now)
		rec := record{id: b.id, counts: b.pending, used: b.used()}
		weight := float64(rec.used+rec.admitted+rec.refused) / b.limit * (1 + float64(b.postponed))
		records = append(records, draft{rec, b.postponed, weight})
		b.sent, b.pending, b.postponed, b.queued = b.pending, counts{}, 0, false
	}
	x.sent, x.queue, x.isShared = x.queue, nil, false
	return records
}

// writeWithin sorts the drafts with the heaviest tenants first, and writes as many of them with put as fit in size
// bytes and in the node's limits. It returns the size of the report and the number of its records.
func writeWithin(sequence uint64, drafts []draft, size int, put func(value []byte) error) (_, written int, err error) {
	slices.SortFunc(drafts, func(a, b draft) int { return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.id, b.id)) })
	records := make([]record, len(drafts))
	for i, d := range drafts {
		records[i] = d.record
	}
	for {
		value, n := encodeReport(sequence, records, size)
		err := put(value)
		if n > 1 && (errors.Is(err, gossip.ErrTooLarge) || errors.As(err, new(*gossip.LimitError))) {
			size = len(value) / 2
			continue
		}
		if err != nil {
			return 0, 0, fmt.Errorf("write report: %w", err)
		}
		return len(value), n, nil
	}
}

// put writes a report, and waits until the node has accepted it.
//
// An ephemeral write may use the capacity that a full cluster reserves. Releasing the key keeps the node from
// refreshing the report while it is idle, and from leaving a tombstone when it stops.
func (l *Limiter) put(key string, value []byte) error {
	err := l.g.Put(l.ctx, key, value, &gossip.WriteOptions{TTL: reportTTL, Ephemeral: true})
	if err == nil || l.ctx.Err() != nil { // a canceled write may still take effect
		_ = l.g.Release(l.ctx, key) // releases the key even if it fails, unless the node has stopped
	}
	return err
}

// setError records whether the node's reports reach its peers. The caller must hold l.mu.
func (l *Limiter) setError(err error) { l.stats.Err, l.rules.unheard = err, err != nil }

// receive applies a report, unless this limiter wrote it. A report that this node wrote before New is from the limiter
// that this one replaces.
func (l *Limiter) receive(key string, info gossip.Info) {
	if info.Own && info.Age <= l.now() {
		return
	}
	sequence, records, ok := decodeReport(info.Value)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !ok {
		l.stats.Malformed++
		return
	}
	l.observeCluster()
	l.noteReport(key, sequence, len(info.Value))
	now := l.now()
	isCopied := now-info.Age <= l.exchange.countsFrom
	peerIsNew := l.followSequence(info.NodeID, sequence, isCopied)
	for _, rec := range records {
		if isCopied {
			rec.counts = counts{} // the used tokens still apply
		}
		if b := l.bucket(rec.id, now); b.merge(&l.rules, rec, info.Age, peerIsNew) {
			l.enqueue(b)
			l.startReporting()
		}
	}
}

// noteReport records that a report of the given size has been written under key. The caller must hold l.mu.
func (l *Limiter) noteReport(key string, sequence uint64, size int) {
	l.exchange.reporters[key] = reporter{sequence: sequence, size: min(size, maxReportSize), at: l.now()}
	l.scheduleSweep()
}

// reportSize returns the size limit of this node's next report, in bytes. Large reports may take one part in the given number
// of the limits on bytes. The caller must hold l.mu.
func (l *Limiter) reportSize(parts int64) int {
	share := func(budget int) int {
		return budget*int(maxInterval/time.Second)/max(len(l.exchange.reporters), 1) - reportOverhead
	}
	small := min(share(minBudget), smallReportSize)
	large := min(int64(share(maxBudget)), l.room(parts), maxReportSize)
	return max(int(large), small, minReportSize)
}

// room returns the number of bytes that the limits on bytes leave for this node's report; see reportSize. The caller must hold l.mu.
func (l *Limiter) room(parts int64) int64 {
	status, reporters := l.g.Status(), l.exchange.reporters
	free := status.BytesLimit - status.Bytes
	for _, r := range reporters {
		free += int64(r.size) // the next reports replace these
	}
	writers := max(int64(len(reporters)), 1)
	room := status.BytesLimit / parts / writers

	own, hasReported := reporters[l.key(status.NodeID)]
	if !hasReported { // the same burst may have reached every member
		writers = max(writers, int64(l.rules.nodes))
	}
	room = min(room, free/2/writers)

	if quota := status.WriterBytesLimit; quota > 0 {
		room = min(room, quota/parts, (quota-status.WriterBytes+int64(own.size))/2)
	}
	return max(room, 0)
}

// adjustInterval fits the latest reports of all nodes into the budget. The nodes see the same reports, so they arrive
// at about the same interval. The caller must hold l.mu.
func (l *Limiter) adjustInterval() {
	var bytes time.Duration
	for _, r := range l.exchange.reporters {
		bytes += time.Duration(r.size + reportOverhead)
	}
	l.rules.interval = max(min(bytes*time.Second/time.Duration(l.budget()), maxInterval), bytes*time.Second/maxBudget, minInterval)
}

// budget returns the current budget, in bytes per second. The caller must hold l.mu.
func (l *Limiter) budget() int {
	active := max(l.table.active, len(l.exchange.sent)) // tenants may have returned since the last sweep
	return minBudget + min(max(active-fewTenants, 0), (maxBudget-minBudget)/tenantBudget)*tenantBudget
}

// checkExchange forgets the nodes that have stopped reporting, and detects a stalled write. The caller must hold l.mu.
func (l *Limiter) checkExchange(now time.Duration) {
	x := &l.exchange
	maps.DeleteFunc(x.reporters, func(_ string, r reporter) bool { return now-r.at > 2*l.rules.interval+time.Second })
	l.adjustInterval()
	if x.writing && now-x.writingSince >= stallTimeout && l.ctx.Err() == nil {
		l.setError(errStalled)
	}
}
