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
	Refused   uint64 `json:"refused"`
	Delivered uint64 `json:"delivered"`
	Gaps      uint64 `json:"gaps"`
}

// A topic is a row in the page's table of topics.
type topic struct {
	Name          string    `json:"name"`            // as in keys, and so perhaps an alias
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
	list := topicList{List: []topic{}}
	var subscriptions map[string]int
	if bus, ok := hook.Attached[*events.Bus](node); ok {
		stats := bus.Stats()
		list.Published, list.Refused, list.Delivered, list.Gaps = stats.Published, stats.Refused, stats.Delivered, stats.Gaps
		subscriptions = node.Callbacks().Subscriptions()
	}
	mono, _ := node.Now()
	var t *topic
	var senders map[string]bool // of t
	node.Entries.Each(events.KeyPrefix, func(key, _ string, written time.Duration) {
		if !events.IsKey(key) {
			return
		}
		// Package events defines the keys: the topic, the sender with an "@" unless the entry is an event, and a number.
		name, rest, _ := strings.Cut(key[len(events.KeyPrefix):], ":")
		rest, isHead := strings.CutPrefix(rest, "@")
		sender, _, _ := strings.Cut(rest, ":")
		if t == nil || t.Name != name { // the keys of a topic are consecutive
			list.List = append(list.List, topic{Name: name, Subscriptions: subscriptions[name]})
			t, senders = &list.List[len(list.List)-1], map[string]bool{}
			delete(subscriptions, name)
		}
		senders[sender] = true
		t.Senders = len(senders)
		if !isHead {
			t.Events++
			if at := now.Add(min(0, written-mono)); at.After(t.Latest) {
				t.Latest = at
			}
		}
	})
	for name, n := range subscriptions {
		list.List = append(list.List, topic{Name: name, Subscriptions: n})
	}
	if list.More = max(0, len(list.List)-maxTopics); list.More > 0 {
		// Keep the topics that this node subscribes to, and then those that were used most recently.
		slices.SortFunc(list.List, func(a, b topic) int {
			return cmp.Or(min(b.Subscriptions, 1)-min(a.Subscriptions, 1), b.Latest.Compare(a.Latest), cmp.Compare(a.Name, b.Name))
		})
		list.List = list.List[:maxTopics]
	}
	slices.SortFunc(list.List, func(a, b topic) int { return cmp.Compare(a.Name, b.Name) })
	for i := range list.List {
		list.List[i].Name = h.private(list.List[i].Name)
	}
	return list
}
