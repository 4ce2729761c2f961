package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A report shows at most maxWrites writes of the application's keys, and at most fewWrites that seem unrelated to the
// failure. It also shows at most fewWrites writes of internal keys.
const maxWrites, fewWrites = 12, 4

// A keyKind says which part of a program writes a key. All keys but those of the application are called internal.
type keyKind int

const (
	applicationKey keyKind = iota
	membershipKey
	eventKey
	counterKey
	rateLimitKey
)

// instances lists the instances of a run's nodes. An instance is the random number that ends the keys of a node's
// counters.
type instances []uint64

func instancesOf(records []*simhost.Record) (all instances) {
	for _, r := range records {
		if r.Kind == simhook.NodeStarted {
			all = append(all, r.Run)
		}
	}
	return all
}

// classify returns the kind of key, and the name by which the application knows the key, counter or rate limiter.
func (all instances) classify(key string) (kind keyKind, name string) {
	i := strings.LastIndex(key, ":")
	name, last := key[:max(i, 0)], key[i+1:]
	limiter, isLimiter := strings.CutPrefix(name, "ratelimit:")
	instance, err := strconv.ParseUint(last, 16, 64)
	switch {
	case syskeys.IsMembership(key):
		return membershipKey, key
	case events.IsKey(key):
		return eventKey, key
	case err == nil && slices.Contains(all, instance):
		return counterKey, name
	case isLimiter && isNumber(last):
		return rateLimitKey, limiter
	}
	return applicationKey, key
}

// writesText formats the writes that most likely belong to the failure. Each of the given writes is the last one that a
// host made to a key.
//
// Internal keys have a list of their own, so that they cannot displace the application's. It has the keys that the
// failure mentions, or the latest ones if the report would otherwise show no activity. It never has the keys of events,
// which are shown as episodes.
func writesText(writes []simhost.Write, nodes instances, c *clues, hasEpisodes bool) string {
	var own, internal []simhost.Write
	var texts []string
	var mentioned []int // for each internal write, 1 if the failure mentions it
	writers := map[string]int{}
	for _, w := range writes {
		switch kind, name := nodes.classify(w.Key); {
		case kind == applicationKey:
			own, texts = append(own, w), append(texts, w.Key+" "+payloadOf(w).Start)
			writers[w.Key]++
		case kind == eventKey:
		case c.words[name]:
			internal, mentioned = append(internal, w), append(mentioned, 1)
		default:
			internal, mentioned = append(internal, w), append(mentioned, 0)
		}
	}
	scores := c.mentions(texts)
	for i, w := range own {
		if writers[w.Key] > 1 {
			scores[i] += weightUnusual
		}
		if c.isDisturbed([]int{w.Host}, w.At, w.At) {
			scores[i] += weightDisturbed
		}
	}
	least := 0
	if len(own) == 0 && !hasEpisodes {
		least = fewWrites
	}
	var b strings.Builder
	list := func(heading string, all []simhost.Write, shown []int) {
		if len(shown) > 0 {
			fmt.Fprintf(&b, "  %s (%d of %d shown):\n", heading, len(shown), len(all))
		}
		for _, i := range shown {
			fmt.Fprintf(&b, "    %12s  %s  %s\n", millis(all[i].At), simhost.Name(all[i].Host), describeWrite(all[i], nodes, c))
		}
	}
	list("last write by each host to each key", own, choose(scores, fewWrites, maxWrites))
	list("last writes of internal keys", internal, choose(mentioned, least, fewWrites))
	return b.String()
}

// describeWrite formats the key and the value of w. It omits the internal values that are binary.
func describeWrite(w simhost.Write, nodes instances, c *clues) string {
	kind, name := nodes.classify(w.Key)
	name = printable.String(name)
	switch {
	case kind == counterKey && w.Deleted:
		return "counter " + name + ": a share is deleted"
	case w.Deleted:
		return printable.String(w.Key) + " is deleted"
	case kind == counterKey:
		return fmt.Sprintf("counter %s: own share = %s", name, printable.String(w.Value))
	case kind == rateLimitKey:
		return fmt.Sprintf("rate limiter %s: a report of %d bytes", name, len(w.Value))
	case syskeys.IsDescriptor(w.Key):
		return fmt.Sprintf("%s: a descriptor of %d bytes", name, len(w.Value))
	}
	return name + " = " + c.excerpt(payloadOf(w))
}

func payloadOf(w simhost.Write) simhook.Payload { return simhook.PayloadOf([]byte(w.Value)) }
