package threadtest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// subscribe subscribes to a topic until the test ends. The subscription also ends after a long wait, so that a test
// fails instead of hanging if an event is lost.
func subscribe(r *race, n *grapevine.Node, topic string, opts *events.SubscribeOptions) iter.Seq[events.Event[[]byte]] {
	ctx, cancel := context.WithTimeout(r.Context(), 5*patience)
	r.Cleanup(cancel)
	return must(n.Subscribe(ctx, topic, opts))
}

// nextEvent returns the first event of a subscription with its number, which is 0 for a gap or if there is no event.
func nextEvent(all iter.Seq[events.Event[[]byte]]) (events.Event[[]byte], int64) {
	for e := range all {
		value, _ := e.Value()
		return e, dec(value)
	}
	return events.Event[[]byte]{}, 0
}

func TestEventsArriveInOrderOrAsGaps(t *testing.T) {
	for _, capacity := range []int{events.MaxCapacity, 64} {
		t.Run(fmt.Sprint("capacity ", capacity), func(t *testing.T) {
			inBubble(t, func(r *race) {
				const publishers = 3
				each := scaled(200)
				nodes := r.nodes(2, grapevine.Config{})
				var subscribers sync.WaitGroup
				published := make(chan struct{})
				for s := range 4 {
					all := subscribe(r, nodes[s%2], "t", nil)
					isLate := s >= 2
					subscribers.Go(func() {
						if isLate {
							<-published
						}
						var last [publishers]int64
						var count uint64
						for e := range all {
							r.want(e.Seq == count+1, "event or gap %d follows event %d", e.Seq, count)
							value, err := e.Value()
							if gap, ok := errors.AsType[*events.Gap](err); ok {
								r.want(isLate && capacity < int(each) && gap.Count > 0, "unexpected gap: %v", gap)
								count += gap.Count
							} else {
								w, i := dec(value)%publishers, dec(value)/publishers
								r.want(i > last[w], "event %d of a publisher follows its event %d", i, last[w])
								last[w] = i
								count++
							}
							if count >= uint64(publishers*each) {
								break
							}
						}
						r.want(count == uint64(publishers*each), "the subscriber accounted for %d of %d events", count, publishers*each)
					})
				}
				for w := range int64(publishers) {
					r.loop(each, func(i int64) {
						payload := enc(i*publishers + w)
						r.ok(nodes[0].Publish(r.Context(), "t", payload, &events.Options{Capacity: capacity}))
						clear(payload)
					})
				}
				r.run()
				close(published)
				subscribers.Wait()
			})
		})
	}
}

func TestSubscriptionStartsWhenSubscribeIsCalled(t *testing.T) {
	inBubble(t, func(r *race) {
		n := r.nodes(1, grapevine.Config{})[0]
		for w := range 3 {
			r.loop(scaled(100), func(i int64) {
				topic := fmt.Sprintf("t%d.%d", w, i/4) // some subscriptions race with the first event of their topic
				publish := func(number int64) { r.ok(n.Publish(r.Context(), topic, enc(number), nil)) }
				var all iter.Seq[events.Event[[]byte]]
				var wasPublished atomic.Bool
				mayGetFirst := false
				together(func() {
					publish(2 * i)
					wasPublished.Store(true)
				}, func() {
					stagger(i)
					mayGetFirst = !wasPublished.Load()
					all = subscribe(r, n, topic, nil)
				})
				publish(2*i + 1)
				e, got := nextEvent(all)
				_, err := e.Value()
				r.want(got == 2*i+1 || mayGetFirst && got == 2*i, "the first event is %d, %v, want %d", got, err, 2*i+1)
			})
		}
		r.run()
	})
}

func TestResumingNeitherSkipsNorRepeats(t *testing.T) {
	inBubble(t, func(r *race) {
		nodes := r.nodes(3, grapevine.Config{})
		each := scaled(100)
		var subscribers sync.WaitGroup
		for s := range int64(2) {
			from := must(events.For(nodes[s].Gossip).Position("t"))
			subscribers.Go(func() {
				last := map[gossip.NodeID]int64{}
				for i := range 2 * each {
					e, got := nextEvent(subscribe(r, nodes[(s+i)%3], "t", &events.SubscribeOptions{From: from}))
					_, err := e.Value()
					isNext := got == last[e.Sender]+1
					r.want(isNext, "resuming after event %d of a sender yields %d, %v", last[e.Sender], got, err)
					if !isNext {
						return
					}
					last[e.Sender] = got
					from = e.Position
				}
			})
		}
		for _, n := range nodes[:2] {
			r.loop(each, func(i int64) { r.ok(n.Publish(r.Context(), "t", enc(i), nil)) })
		}
		r.run()
		subscribers.Wait()
	})
}

func TestSubscriptionsEndAndAreCounted(t *testing.T) {
	inBubble(t, func(r *race) {
		n := r.nodes(1, grapevine.Config{})[0]
		bus := events.For(n.Gossip)
		var published, delivered atomic.Uint64
		const topics = 20 // few enough events on each that Publish never waits
		topic := func(i int64) string { return fmt.Sprint("t", i*topics/(scaled(100)+1)) }
		publish := func(i int64) {
			r.ok(bus.Publish(r.Context(), topic(i), nil, nil))
			want := published.Add(1)
			r.want(bus.Stats().Published >= want, "Stats.Published omits an event for which Publish has returned")
		}
		for range 2 {
			r.loop(scaled(100), func(i int64) {
				all := must(bus.Subscribe(cancelSoon(r.Context(), i), topic(i), nil))
				publish(i)
				if i%3 == 0 {
					return // a subscription that is never iterated ends with its context too
				}
				for range all {
					delivered.Add(1)
				}
			})
			r.loop(scaled(100), func(i int64) {
				all := must(bus.Subscribe(r.Context(), topic(i), nil))
				publish(i)
				nextEvent(all)
				delivered.Add(1)
			})
		}
		r.run()
		synctest.Wait()
		got, want := bus.Stats(), events.Stats{Published: published.Load(), Delivered: delivered.Load(), Topics: topics}
		r.want(got == want, "Stats = %+v, want %+v", got, want)

		follow := func() {
			for range 20 {
				all, err := bus.Subscribe(context.Background(), "t", nil)
				if errors.Is(err, gossip.ErrStopped) || !r.ok(err) {
					return
				}
				go nextEvent(all) // the bubble fails the test if this does not return
			}
		}
		together(follow, follow, func() { r.ok(n.Close()) })
		synctest.Wait()
		r.want(bus.Stats().Subscriptions == 0, "%d subscriptions outlive the node", bus.Stats().Subscriptions)
	})
}
