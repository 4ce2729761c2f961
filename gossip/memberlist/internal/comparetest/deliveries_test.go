package comparetest

import (
	"fmt"
	"slices"
	"time"
)

// A sent is a broadcast and the members that should get it.
type sent struct {
	msg  string
	from *proc
	to   []*proc
}

// sentTo broadcasts msg, which the given members should get.
func sentTo(to []*proc, from *proc, msg string) sent {
	return sent{from.broadcast(msg), from, slices.Clone(to)}
}

// chatter has the senders take turns to broadcast to the given members.
func chatter(senders, to []*proc, every, length time.Duration) (all []sent) {
	for i := range int(length / every) {
		from := senders[i%len(senders)]
		all = append(all, sentTo(to, from, fmt.Sprint("m", from.name, time.Now().UnixMilli())))
		time.Sleep(every)
	}
	return all
}

// burst queues n broadcasts of the given size.
func burst(from *proc, to []*proc, n, size int) (all []sent) {
	for i := range n {
		all = append(all, sent{from.broadcast(fmt.Sprintf("%-*s", size, fmt.Sprint("b", time.Now().UnixMilli(), ".", i))), from, to})
	}
	return all
}

// delays holds how long each delivery has taken, or never.
type delays []time.Duration

func measure(all []sent) (d delays) {
	for _, s := range all {
		for _, p := range s.to {
			if at := p.gotAt(s.msg); at.IsZero() {
				d = append(d, never)
			} else if p != s.from {
				d = append(d, at.Sub(s.from.gotAt(s.msg)))
			}
		}
	}
	return d
}

// within returns the share of the deliveries that have taken at most limit.
func (d delays) within(limit time.Duration) float64 {
	return float64(count(d, func(x time.Duration) bool { return x <= limit })) / float64(max(len(d), 1))
}

func (d delays) lost() int { return count(d, func(x time.Duration) bool { return x == never }) }

func (d delays) String() string {
	arrived := slices.Sorted(slices.Values(d))[:len(d)-d.lost()]
	if len(arrived) == 0 {
		return fmt.Sprintf("lost all %d", len(d))
	}
	at := func(percent int) time.Duration {
		return arrived[(len(arrived)-1)*percent/100].Round(10 * time.Millisecond)
	}
	return fmt.Sprintf("lost %d of %d, median %v, p99 %v, max %v", d.lost(), len(d), at(50), at(99), at(100))
}

// A tolerance defines when the bridge's deliveries are materially worse than memberlist's. Whatever share memberlist has
// delivered at any time t, the bridge must have delivered by stretch times t plus five gossip intervals, apart from the
// margin. A lost delivery is never in time, so this covers losses too.
type tolerance struct{ stretch, margin float64 }

var (
	forSingles = tolerance{stretch: 1.25, margin: 0.03}

	// A bridge delivers a burst at full speed first. If the application drops most of it, the rest can take longer.
	forBursts = tolerance{stretch: 2, margin: 0.05}
)

// lateness returns how the bridge's deliveries exceed the tolerance, or "".
func (tol tolerance) lateness(onPlain, onBridge delays, gossipInterval time.Duration) string {
	for t := gossipInterval; t < time.Hour; t += t / 2 {
		allowed := time.Duration(tol.stretch*float64(t)) + 5*gossipInterval
		if want, got := onPlain.within(t), onBridge.within(allowed); got < want-tol.margin {
			return fmt.Sprintf("memberlist has delivered %.1f%% within %v, but the bridge %.1f%% within %v (memberlist: %v; bridge: %v)",
				100*want, t.Round(time.Millisecond), 100*got, allowed.Round(time.Millisecond), onPlain, onBridge)
		}
	}
	return ""
}
