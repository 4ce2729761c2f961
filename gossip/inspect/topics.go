package inspect

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A topicList holds the topics that have entries in this node's replica, or subscribers on this node.
type topicList struct {
	List []topic `json:"list"` // sorted by name
	More int     `json:"more"` // number of topics omitted from List

	// The totals of this node over all topics, as in events.Stats.
	Published uint64 `json:"published"`
	Delivered uint64 `json:"delivered"`
	Gaps      uint64 `json:"gaps"`
}

// A topic is a row in the page's table of topics.
type topic struct {
	Name          string    `json:"name"`
	Subscriptions int       `json:"subscriptions"`   // active subscriptions on this node
	Senders       int       `json:"senders"`         // nodes that have published on the topic in about the last hour
	Events        int       `json:"events"`          // events that are still retained
	Latest        time.Time `json:"latest,omitzero"` // when the newest of these events was published
}

// maxTopics is the maximum length of topicList.List.
const maxTopics = 100

// topics lists the topics as of the time now. It does not use events.For, which would attach a Bus to the node.
func (h *handler) topics(now time.Time) topicList {
	node := hook.Of(h.g)
	list, byName := topicList{List: []topic{}}, map[string]*topic{}
	find := func(name string) *topic {
		if byName[name] == nil {
			byName[name] = &topic{Name: name}
		}
		return byName[name]
	}
	if bus, ok := hook.Attached[*events.Bus](node); ok {
		stats := bus.Stats()
		list.Published, list.Delivered, list.Gaps = stats.Published, stats.Delivered, stats.Gaps
		for name, n := range node.Callbacks().Subscriptions() {
			find(name).Subscriptions = n
		}
	}
	mono, _ := node.Now()
	senders := map[[2]string]bool{}
	node.Entries.Each(events.KeyPrefix, func(key, _ string, written time.Duration) {
		if !events.IsKey(key) {
			return
		}
		// Package events defines the keys: the topic, the sender with an "@" unless the entry is an event, and a number.
		name, rest, _ := strings.Cut(key[len(events.KeyPrefix):], ":")
		rest, isHead := strings.CutPrefix(rest, "@")
		sender, _, _ := strings.Cut(rest, ":")
		t := find(name)
		if pair := [2]string{name, sender}; !senders[pair] {
			senders[pair] = true
			t.Senders++
		}
		if !isHead {
			t.Events++
			if at := now.Add(min(0, written-mono)); at.After(t.Latest) {
				t.Latest = at
			}
		}
	})
	for _, t := range byName {
		list.List = append(list.List, *t)
	}
	if list.More = max(0, len(list.List)-maxTopics); list.More > 0 {
		// Keep the topics that this node subscribes to, and then those that were used most recently.
		slices.SortFunc(list.List, func(a, b topic) int {
			return cmp.Or(min(b.Subscriptions, 1)-min(a.Subscriptions, 1), b.Latest.Compare(a.Latest), cmp.Compare(a.Name, b.Name))
		})
		list.List = list.List[:maxTopics]
	}
	slices.SortFunc(list.List, func(a, b topic) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
