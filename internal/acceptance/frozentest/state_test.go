package frozentest

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// These settings are the same for every frozen store.
const (
	cluster   = "frozen"
	appPrefix = "app:"
)

var keptPrefixes = []string{appPrefix, "hits:", "~event:"}

// A state is the content of state.json. A field is empty if the release did not have the feature.
type state struct {
	Time        time.Time // when the node was killed
	Incarnation uint64
	NodeID      gossip.NodeID            `json:",omitempty"` // the ID that KeepNodeID has generated
	Peer        string                   `json:",omitempty"` // the address of a peer that is not a seed
	Seed        string                   `json:",omitempty"` // the address of the only seed, if the store has its hash
	Members     []gossip.NodeID          `json:",omitempty"` // the other members
	Values      map[string]string        `json:",omitempty"` // what the application has put into the Store itself
	Entries     map[string]entry         `json:",omitempty"` // all live entries under appPrefix
	Deleted     []string                 `json:",omitempty"` // the keys whose tombstones block even a repair
	Retained    []string                 `json:",omitempty"` // the keys with older tombstones
	Collected   []string                 `json:",omitempty"` // the keys whose tombstones the node had garbage-collected
	Exposed     []string                 `json:",omitempty"` // the keys among Deleted that were live when a member with a store crashed
	Writers     map[string]run           `json:",omitempty"` // the runs that have written Entries, by key
	Barred      map[gossip.NodeID]string `json:",omitempty"` // the reasons of the bans
	Revisions   map[string]string        `json:",omitempty"` // by key
	Counters    map[string]uint64        `json:",omitempty"`
	Topics      map[string]topic         `json:",omitempty"`

	// Spoiled lists the keys that the release itself reads wrongly between a merge and the next rewrite. The merge of release 3 keeps
	// a garbage-collected tombstone, and drops the older value that has replaced it.
	Spoiled []string `json:",omitempty"`
}

type entry struct {
	Value   []byte
	Stamp   time.Time
	Expires time.Time `json:",omitzero"`
}

// A run is the time from one start of a node to its end.
type run struct {
	NodeID      gossip.NodeID
	Incarnation uint64
}

type topic struct {
	Events   []string // all payloads, in order
	Position string   // the position of the first event
}

// A history is the content of history.json in later.zip. The other files of the archive are named after the indexes of Calls.
type history struct {
	Writes  []write
	Calls   []call
	Crashes []crash
}

// A write sets a key to Repeat copies of Text, or deletes the key if Repeat is 0.
type write struct {
	Key, Text string
	Repeat    int
}

func (w write) value() []byte { return []byte(strings.Repeat(w.Text, w.Repeat)) }

// A call is a Put or Delete of the Store.
type call struct {
	File     string
	IsDelete bool `json:",omitempty"`
}

// A crash is a moment in a history.
type crash struct {
	During string
	Time   time.Time
	Calls  int // the number of calls that have taken effect
	Stored int // the number of writes that the node has confirmed as stored; the next one may have been stored too
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
