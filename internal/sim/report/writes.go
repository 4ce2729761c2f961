package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/node/hook"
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
	stem := key
	if strings.HasPrefix(key, "ratelimit:") {
		stem = strings.TrimSuffix(key, hook.NoticeSuffix)
	}
	i := strings.LastIndex(stem, ":")
	name, last := stem[:max(i, 0)], stem[i+1:]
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

// classifyWrite is like classify for the key of w. A rate limiter writes only under the ID of its node, so a key such as
// "ratelimit:user:42" otherwise belongs to the application.
func (all instances) classifyWrite(w write) (kind keyKind, name string) {
	kind, name = all.classify(w.Key)
	if kind == rateLimitKey && !strings.HasSuffix(strings.TrimSuffix(w.Key, hook.NoticeSuffix), fmt.Sprint(":", w.Node)) {
		return applicationKey, w.Key
	}
	return kind, name
}

// A report shows at most maxEarlier of the writes that precede a host's last write of a key.
const maxEarlier = 8

// splitWrites separates the last write by each host to each key from the earlier ones. It keeps their order.
// If the last write was not applied, the last one that was applied counts as last too.
func splitWrites(all []write) (last, earlier []write) {
	type writer struct {
		host int
		key  string
	}
	lastIndex, lastApplied := map[writer]int{}, map[writer]int{}
	for i, w := range all {
		lastIndex[writer{w.Host, w.Key}] = i
		if w.Outcome == simhook.WriteApplied {
			lastApplied[writer{w.Host, w.Key}] = i
		}
	}
	for i, w := range all {
		if by := (writer{w.Host, w.Key}); lastIndex[by] == i || w.Outcome == simhook.WriteApplied && lastApplied[by] == i {
			last = append(last, w)
		} else {
			earlier = append(earlier, w)
		}
	}
	return last, earlier
}

// earlierScores rates earlier writes by the scores of their keys. It prefers the values that the failure mentions, and the writes
// from before a restart, because a program that restarts may forget which keys it has used.
func earlierScores(earlier []write, keyScores map[string]int, lastRuns map[int]int, c *clues) []int {
	var texts []string
	for _, w := range earlier {
		texts = append(texts, payloadOf(w).Start)
	}
	scores := c.mentions(texts)
	for i, w := range earlier {
		scores[i] += keyScores[w.Key]
		if w.Run < lastRuns[w.Host] {
			scores[i] += weightUnusual
		}
	}
	return scores
}

// writesText formats the writes that most likely belong to the failure: the last one by each host to each key, and the earlier
// writes of the keys that it shows.
//
// Internal keys have a list of their own, so that they cannot displace the application's. It has the keys that the
// failure mentions, or the latest ones if the report would otherwise show no activity. It never has the keys of events,
// which are shown as episodes.
func writesText(all []write, nodes instances, c *clues, hasEpisodes bool) string {
	writes, earlier := splitWrites(all)
	earlier = slices.DeleteFunc(earlier, func(w write) bool {
		kind, _ := nodes.classifyWrite(w)
		return kind != applicationKey
	})
	// The failure may mention a value that has been overwritten, so a key is found by all of its values.
	formerValues, firstRuns, lastRuns := map[string][]string{}, map[string]int{}, map[int]int{}
	for _, w := range earlier {
		formerValues[w.Key] = append(formerValues[w.Key], payloadOf(w).Start)
		firstRuns[w.Key] = cmp.Or(firstRuns[w.Key], w.Run)
	}
	for _, w := range all {
		lastRuns[w.Host] = w.Run
	}
	var own, internal []write
	var texts []string
	var mentioned []int // for each internal write, 1 if the failure mentions it
	writers := map[string]int{}
	for _, w := range writes {
		switch kind, name := nodes.classifyWrite(w); {
		case kind == applicationKey:
			own, texts = append(own, w), append(texts, w.Key+" "+payloadOf(w).Start+" "+strings.Join(formerValues[w.Key], " "))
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
		if writers[w.Key] > 1 || cmp.Or(firstRuns[w.Key], w.Run) != w.Run {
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
	list := func(heading string, all []write, shown []int) {
		if len(shown) > 0 {
			fmt.Fprintf(&b, "  %s (%d of %d shown):\n", heading, len(shown), len(all))
		}
		for _, i := range shown {
			w, note := all[i], ""
			if w.Run < lastRuns[w.Host] {
				note = " (before a restart)"
			}
			fmt.Fprintf(&b, "    %12s  %s  %s%s\n", millis(w.At), simhost.Name(w.Host), describeWrite(w, nodes, c), note)
		}
	}
	shown, keyScores := choose(scores, fewWrites, maxWrites), map[string]int{}
	for _, i := range shown {
		keyScores[own[i].Key] = max(keyScores[own[i].Key], scores[i])
	}
	list("last write by each host to each key", own, shown)
	earlier = slices.DeleteFunc(earlier, func(w write) bool { _, ok := keyScores[w.Key]; return !ok })
	list("earlier writes of these keys", earlier, choose(earlierScores(earlier, keyScores, lastRuns, c), fewWrites, maxEarlier))
	list("last writes of internal keys", internal, choose(mentioned, least, fewWrites))
	return b.String()
}

// describeWrite formats the key, the value and the outcome of w. It omits the internal values that are binary.
func describeWrite(w write, nodes instances, c *clues) string {
	kind, name := nodes.classifyWrite(w)
	subject, value := printable.String(name), c.excerpt(payloadOf(w))
	assigns := " = "
	switch {
	case kind == counterKey && w.Deleted:
		subject = "counter " + subject + ": a share"
	case kind == counterKey:
		subject, value = "counter "+subject+": own share", printable.String(w.Value)
	case kind == rateLimitKey && strings.HasSuffix(w.Key, hook.NoticeSuffix):
		subject, assigns, value = "rate limiter "+subject+": a shutdown notice", " of ", sizeOf(w)
	case kind == rateLimitKey:
		subject, assigns, value = "rate limiter "+subject+": a report", " of ", sizeOf(w)
	case syskeys.IsDescriptor(w.Key) && syskeys.DecodeDescriptor([]byte(w.Value)) != nil:
		assigns, value = ": ", "a descriptor of "+sizeOf(w)
	}

	attempt, effect := subject+": the write of "+value, subject+assigns+value
	if w.Deleted {
		attempt, effect = subject+": the deletion", subject+" is deleted"
	}
	switch {
	case w.Err != nil:
		return fmt.Sprintf("%s was refused: %v", attempt, w.Err)
	case w.Outcome == simhook.WriteDropped:
		return attempt + " had no effect"
	case w.Outcome == simhook.WriteQueued:
		return effect + " (only queued)"
	}
	return effect
}

func sizeOf(w write) string { return fmt.Sprintf("%d bytes", len(w.Value)) }

func payloadOf(w write) simhook.Payload { return simhook.PayloadOf([]byte(w.Value)) }
