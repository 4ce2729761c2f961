package events

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// This file lets the subscriptions of a topic share the streams that were settled before they began.
//
// Every subscription that starts now reaches the same conclusion about such a stream: it skips all of its events, and
// expects no more. The first one leaves that result with the Bus, and later ones read only the other streams. A
// subscription makes its own copy of a shared stream when it has to wake it.

// catalogTTL is how long a Bus keeps a catalog that no new subscription has used.
const catalogTTL = 10 * time.Minute

// A past is an immutable set of settled streams of one topic. The streams are immutable too.
type past struct {
	streams []*stream     // in order of ID
	highest []uint64      // for each stream, the highest incarnation among it and the preceding ones of its node
	lost    []*stream     // the streams for which mayReturn held when the past was made
	expires time.Duration // monotonic time at which the first of the heads expires
}

// makePast returns a past of the given streams, which must be in order of ID.
func makePast(streams []*stream, now time.Duration) past {
	p := past{streams: streams, highest: make([]uint64, len(streams)), expires: now + headTTL}
	for i, st := range streams {
		p.highest[i] = st.incarnation
		if i > 0 && streams[i-1].id.node == st.id.node {
			p.highest[i] = max(p.highest[i], p.highest[i-1])
		}
		if st.mayReturn(now) {
			p.lost = append(p.lost, st)
		}
		p.expires = min(p.expires, st.activeAt+headTTL)
	}
	return p
}

// search returns the index at which the given stream is or belongs, and reports whether it is there.
func (p *past) search(id streamID) (int, bool) {
	return slices.BinarySearchFunc(p.streams, id, func(st *stream, id streamID) int { return st.id.compare(id) })
}

func (p *past) has(id streamID) bool {
	_, ok := p.search(id)
	return ok
}

// of returns the streams of a node, and the highest of their incarnations or 0.
func (p *past) of(node gossip.NodeID) (streams []*stream, highest uint64) {
	first, _ := p.search(streamID{node: node})
	end := sort.Search(len(p.streams), func(i int) bool { return p.streams[i].id.node > node })
	if first == end {
		return nil, 0
	}
	return p.streams[first:end], p.highest[end-1]
}

// with returns the union of p and the given streams, which must be in order of ID and not in p.
func (p past) with(streams []*stream, now time.Duration) past {
	all := make([]*stream, 0, len(p.streams)+len(streams))
	for _, st := range streams {
		i, _ := p.search(st.id)
		all, p.streams = append(append(all, p.streams[:i]...), st), p.streams[i:]
	}
	return makePast(append(all, p.streams...), now)
}

// A catalog lists the streams of one topic, so that a new subscription need not read every head. Bus.mu guards it.
type catalog struct {
	past past

	// others maps the streams that a new subscription must read to the value of arrivals after their latest entry. It
	// takes precedence over past. If isComplete is true, every stream that has a head is in past or in others.
	others     map[streamID]uint64
	othersPeak shrink.Peak
	isComplete bool

	arrivals uint64        // number of entries that have arrived
	updates  uint64        // number of times that a subscription has updated the catalog
	usedAt   time.Duration // monotonic time

	topic string
	form  nameForm      // of the name whose streams are listed
	place *list.Element // in Bus.recentCatalogs
}

// A listing is the content of a catalog at the start of a subscription.
type listing struct {
	catalog           *catalog
	past              past
	others            []streamID // in order, and not in past
	isComplete        bool
	arrivals, updates uint64
}

// list returns the content of the topic's catalog, which it creates if necessary. The caller must hold b.mu.
func (b *Bus) list(topic string, form nameForm, now time.Duration) listing {
	c := b.catalogs[topic]
	if c != nil && c.form != form { // too rare to keep a catalog for each name
		b.dropCatalog(c)
		c = nil
	}
	if c == nil {
		c = &catalog{others: make(map[streamID]uint64), topic: topic, form: form}
		c.place = b.recentCatalogs.PushBack(c)
		b.catalogs[topic] = c
	}
	c.usedAt = now
	b.recentCatalogs.MoveToBack(c.place)
	others := slices.SortedFunc(maps.Keys(c.others), streamID.compare)
	if len(c.past.streams) > 0 && now >= c.past.expires || slices.ContainsFunc(others, c.past.has) {
		streams := slices.Clone(c.past.streams)
		for _, id := range others {
			if i, ok := c.past.search(id); ok {
				streams[i] = nil
			}
		}
		c.past = makePast(slices.DeleteFunc(streams, func(st *stream) bool { return st == nil || now >= st.activeAt+headTTL }), now)
	}
	return listing{c, c.past, others, c.isComplete, c.arrivals, c.updates}
}

// noteArrival records that an entry of the given stream has arrived. The caller must hold b.mu.
func (b *Bus) noteArrival(topic string, id streamID) {
	c := b.catalogs[topic]
	if c == nil {
		return
	}
	c.arrivals++
	c.others[id] = c.arrivals
	if len(c.others) > MaxSenders {
		b.dropCatalog(c)
	}
}

// share moves the settled ones among the given streams to s.past. The streams must be in order of ID.
func (s *subscription) share(streams []*stream, now time.Duration) {
	var done []*stream
	for _, st := range streams {
		if st.flags&settled != 0 && !st.isRunning && !st.isGone {
			done = append(done, st.detach())
		}
	}
	if len(done) == 0 {
		return
	}
	p := s.past.with(done, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.past = p
	for _, st := range done {
		if own := s.streams[st.id]; !own.news.isStale && own.news.high < own.next { // no entry has arrived meanwhile
			own.news.isQueued = false
			s.remove(own)
			s.shared++
		}
	}
	s.queue = shrink.Slice(slices.DeleteFunc(s.queue, func(st *stream) bool { return !st.news.isQueued }))
}

// updateCatalog updates the catalog from which l was taken with s.past, and with the streams that s has read since.
func (s *subscription) updateCatalog(l listing, streams []*stream) {
	b, c, p := s.bus, l.catalog, s.past
	b.mu.Lock()
	switch {
	case b.catalogs[s.topic] != c || c.updates != l.updates: // a concurrent subscription has done the same
	case s.isFull || len(p.streams) == 0:
		b.dropCatalog(c)
	default:
		c.past, c.isComplete = p, true
		c.updates++
		for _, id := range l.others {
			if c.others[id] <= l.arrivals {
				shrink.Delete(&c.others, &c.othersPeak, id)
			}
		}
		for _, st := range streams {
			if !p.has(st.id) {
				c.others[st.id] = cmp.Or(c.others[st.id], l.arrivals)
			}
		}
	}
	b.unlockAndSchedule() // maintain frees the catalog
}

// dropCatalog frees c. The caller must hold b.mu.
func (b *Bus) dropCatalog(c *catalog) {
	shrink.Delete(&b.catalogs, &b.catalogsPeak, c.topic)
	b.recentCatalogs.Remove(c.place)
}

// firstCatalogExpiry returns the monotonic time at which the least recently used catalog is due to be freed. The caller
// must hold b.mu.
func (b *Bus) firstCatalogExpiry() time.Duration {
	if b.recentCatalogs.Len() == 0 {
		return never
	}
	return b.recentCatalogs.Front().Value.(*catalog).usedAt.Truncate(regularStep) + regularStep + catalogTTL
}

// expireCatalogs frees up to maxVisits catalogs that have not been used for catalogTTL. The caller must hold b.mu.
func (b *Bus) expireCatalogs(now time.Duration) {
	for n := 0; n < maxVisits && b.firstCatalogExpiry() <= now; n++ {
		b.dropCatalog(b.recentCatalogs.Front().Value.(*catalog))
	}
}

// detach returns a dormant copy of st that belongs to no subscription. The stream must never have been read.
func (st *stream) detach() *stream {
	return &stream{cursor: st.cursor, news: news{high: st.next - 1, isDormant: true},
		headValue: st.headValue, began: st.began, activeAt: st.activeAt, name: st.name,
		firstIncarnation: st.firstIncarnation, hasEnded: st.hasEnded, isReplaced: st.isReplaced}
}

// claim returns the subscription's own stream with the given ID, or nil if the ID is unknown. If the stream has been
// shared until now, claim copies it, and the caller must queue the copy. The caller must hold s.mu.
func (s *subscription) claim(id streamID) *stream {
	if st := cmp.Or(s.streams[id], s.copies[id]); st != nil {
		return st
	}
	i, ok := s.past.search(id)
	if !ok {
		return nil
	}
	if s.copies == nil {
		s.copies = make(map[streamID]*stream)
	}
	s.copies[id] = s.past.streams[i].detach()
	return s.copies[id]
}

// adopt adds a copy that claim has made to the subscription's own streams.
func (s *subscription) adopt(st *stream) {
	st.cursor = s.start.apply(st.cursor)
	s.shared--
	s.insert(st)
}

// forgetPast forgets the shared streams, all of whose heads must have expired.
func (s *subscription) forgetPast() {
	s.mu.Lock()
	s.past = past{}
	s.mu.Unlock()
	s.activateWoken()
	s.shared = 0
}

// A start holds the parts of the cursor of a shared stream that depend on the subscription.
type start struct {
	at    time.Duration // when the subscription began, since the Unix epoch
	flags flags
}

func (s start) apply(c cursor) cursor {
	c.moved, c.flags = s.at, s.flags
	return c
}
