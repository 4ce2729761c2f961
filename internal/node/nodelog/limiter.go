package nodelog

import (
	"cmp"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

// A limiter rate-limits repeated log lines. The first three events of a kind are logged immediately. Further
// events are suppressed until the end of a backoff period, which starts at one minute and doubles up to
// ten minutes.
//
// At the end of each period, the latest suppressed event is logged with two extra attributes: "omitted" counts the
// other suppressed events, and "ago" is the age of the event.
type limiter []*limitedEvents

const (
	logBurst       = 3
	maxKeysPerText = 256 // maximum number of limitKeys per log message; further keys share one rate limit
)

var periods = backoff.New(time.Minute, 10*time.Minute)

// limitKey identifies a kind of event for rate limiting. It uses the peer's host without the port, because every
// incoming connection has a different source port.
type limitKey struct {
	text, variant, key, host string
	node                     uint64
}

// limitedEvents is the rate-limiting state of one kind of event.
type limitedEvents struct {
	limitKey
	count    int
	until    int64 // monotonic time at which the backoff period ends
	backoff  time.Duration
	omitted  int    // number of events suppressed in this period
	latest   *Event // the most recent suppressed event, or nil
	latestAt int64  // monotonic time at which the most recent suppressed event occurred
}

func limitKeyOf(e *Event, isLimit func(error) bool) limitKey {
	if isLimit(e.Err) {
		return limitKey{text: e.Text, variant: e.Variant}
	}
	from := e.Peer.Addr
	if !e.From.IsZero() {
		from = e.From // prefer the actual remote address to the advertised one
	}
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		host = from.String()
	}
	return limitKey{text: e.Text, variant: e.Variant, key: e.Key, host: host, node: e.Peer.NodeID}
}

// allow reports whether e may be logged now. If not, the limiter saves e to be logged at the end of the backoff
// period. isLimit is Config.IsLimit.
func (m *limiter) allow(now int64, e *Event, isLimit func(error) bool) bool {
	if e.Unlimited || e.Level < slog.LevelInfo {
		return true
	}
	k := limitKeyOf(e, isLimit)
	same := 0
	find := func(x *limitedEvents) bool {
		if x.text == k.text {
			same++
		}
		return x.limitKey == k
	}
	i := slices.IndexFunc(*m, find)
	if i < 0 && same >= maxKeysPerText {
		k = limitKey{text: e.Text}
		i = slices.IndexFunc(*m, find)
	}
	if i < 0 {
		first := periods.At(0)
		*m = append(*m, &limitedEvents{limitKey: k, count: 1, until: now + int64(first), backoff: first})
		return true
	}
	x := (*m)[i]
	x.count++
	if x.count <= logBurst {
		return true
	}
	x.omitted++
	latest := *e
	x.latest, x.latestAt = &latest, now
	return false
}

// nextAt returns the monotonic time at which the earliest backoff period ends. m must not be empty.
func (m limiter) nextAt() int64 {
	return slices.MinFunc(m, func(a, b *limitedEvents) int { return cmp.Compare(a.until, b.until) }).until
}

// expire ends the backoff periods that are over, and returns the latest suppressed event from each. If the argument
// stops is true, the node is shutting down and all periods end. The limiter drops its state for each kind of event
// that had nothing suppressed.
func (m *limiter) expire(now int64, stops bool) (events []Event) {
	*m = slices.DeleteFunc(*m, func(x *limitedEvents) bool {
		if now < x.until && !stops {
			return false
		}
		if x.omitted == 0 {
			return true
		}
		e := *x.latest
		e.Unlimited = true
		e.Args = append(slices.Clip(e.Args), "omitted", x.omitted-1,
			"ago", time.Duration(now-x.latestAt).Round(time.Second))
		e.Notify = nil // the Observer was already notified when the event occurred
		events = append(events, e)
		x.omitted, x.latest = 0, nil
		x.count = logBurst
		x.backoff = periods.After(x.backoff)
		x.until = now + int64(x.backoff)
		return false
	})
	return events
}
