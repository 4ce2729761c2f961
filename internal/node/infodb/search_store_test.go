package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/storage"
)

// A chooser walks a tree of choices, one path for each run of the code that calls choose.
type chooser struct {
	path, width []int
	at          int
}

// choose returns a number in [0, n).
func (c *chooser) choose(n int) int {
	if n == 1 {
		return 0
	}
	if c.at == len(c.path) {
		c.path, c.width = append(c.path, 0), append(c.width, n)
	}
	c.at++
	return c.path[c.at-1]
}

// next advances to the next path, and reports whether there is one.
func (c *chooser) next() bool {
	c.at = 0
	for n := len(c.path) - 1; n >= 0; n-- {
		c.path[n]++
		if c.path[n] < c.width[n] {
			return true
		}
		c.path, c.width = c.path[:n], c.width[:n]
	}
	return false
}

// A cell is the state of one key. The empty string stands for a missing key, and in pending for a deletion.
type cell struct {
	value   string   // the result of the last write that succeeded
	pending []string // the writes that have failed since, oldest first
	seen    int      // what the last Get returned: 0 for value, or i+1 for pending[i]
}

// A disk is what a faultyStore keeps from one process to the next.
type disk struct {
	cells       map[string]cell
	faultsLeft  int
	isFull      bool
	hasVanished bool // whether a failed write that a Get had returned has given way to an older state or a failed Delete
	hasReverted bool // whether such a write has given way to a later failed Put that restores the value before it
	hasGoneBack bool // whether such a write has given way to an older state
}

func (d disk) clone() disk {
	d.cells = maps.Clone(d.cells)
	return d
}

// A faultyStore is an exact model of the contract of storage.Store, for one process. Each call may fail, and each Get may
// return the result of any failed write, which covers every time at which such a write can arrive.
type faultyStore struct {
	*disk
	*chooser
	log []event

	isCrashed       bool
	hasDeletedIndex bool
	calls           calls

	// These fields describe the current start or Write.
	unreadable     []string // the keys whose Get fails
	hasFailed      bool     // whether a Put or Delete has failed
	changed        []string // has a key for each time that a Get has returned another value of it than before
	wasRead        []string // the keys with pending writes that a Get has read
	hasShownChange bool     // whether two Gets of one key have had different results
}

// calls counts the calls of Get, and those of Put and Delete.
type calls struct{ reads, writes int }

// An event is a line of the report of a failed history.
type event struct{ what, key, value string }

func (e event) String() string {
	if isIndex(e.value) {
		return fmt.Sprintf("%s %s %s", e.what, e.key, e.value)
	}
	return e.what + " " + e.key
}

func isIndex(value string) bool { return strings.HasPrefix(value, "{") }

var errFault = errors.New("injected fault")

// begin marks the beginning of a start or a Write. The operator may have freed some space by then.
func (s *faultyStore) begin(what string) {
	s.unreadable, s.hasFailed = nil, false
	s.changed, s.wasRead, s.hasShownChange = nil, nil, false
	s.log = append(s.log, event{what: what})
	s.mayFreeSpace()
}

func (s *faultyStore) mayFreeSpace() {
	if s.isFull && s.choose(2) == 1 {
		s.isFull = false
		s.log = append(s.log, event{what: "  the store is no longer full"})
	}
}

// fault returns one of kinds, or "" for no fault.
func (s *faultyStore) fault(kinds ...string) string {
	if s.faultsLeft == 0 {
		return ""
	}
	i := s.choose(len(kinds) + 1)
	if i == 0 {
		return ""
	}
	s.faultsLeft--
	return kinds[i-1]
}

// mayDamage may overwrite one copy of the index with garbage, if the other one is intact.
func (s *faultyStore) mayDamage() {
	if !isIndex(s.cells[primaryKey].value) || !isIndex(s.cells[copyKey].value) {
		return
	}
	if key := s.fault(primaryKey, copyKey); key != "" {
		s.cells[key] = cell{value: "garbage"}
		s.log = append(s.log, event{what: "  DAMAGE", key: key})
	}
}

// maxChanges is how often the value of a key may change during one start or Write. A DB reads the log again after a change, so
// there would be no end to the histories without a limit.
const maxChanges = 2

func (s *faultyStore) changesOf(key string) (n int) {
	for _, changed := range s.changed {
		if changed == key {
			n++
		}
	}
	return n
}

// read returns one of the possible values of key.
func (s *faultyStore) read(key string) string {
	c := s.cells[key]
	if len(c.pending) == 0 {
		return c.value
	}
	seen := c.seen
	if s.changesOf(key) < maxChanges {
		seen = s.choose(len(c.pending) + 1)
	}
	if seen != c.seen {
		s.changed = append(s.changed, key)
		s.hasShownChange = s.hasShownChange || slices.Contains(s.wasRead, key)
	}
	s.wasRead = append(s.wasRead, key)
	if c.seen > 0 && seen != c.seen {
		s.hasVanished = s.hasVanished || seen < c.seen || c.pending[seen-1] == ""
		s.hasGoneBack = s.hasGoneBack || seen < c.seen
		s.hasReverted = s.hasReverted || seen > c.seen && c.pending[seen-1] == c.value && c.pending[c.seen-1] != c.value
	}
	c.seen = seen
	s.cells[key] = c
	if seen == 0 {
		s.log = append(s.log, event{"  Get sees no failed write of", key, c.value})
		return c.value
	}
	s.log = append(s.log, event{"  Get sees a failed write of", key, c.pending[seen-1]})
	return c.pending[seen-1]
}

func (s *faultyStore) Get(_ context.Context, key string) ([]byte, error) {
	s.calls.reads++
	if s.isCrashed || slices.Contains(s.unreadable, key) {
		return nil, errFault
	}
	if s.fault("read") != "" {
		s.unreadable = append(s.unreadable, key)
		s.log = append(s.log, event{what: "  Get FAILS", key: key})
		return nil, errFault
	}
	if value := s.read(key); value != "" {
		return []byte(value), nil
	}
	return nil, storage.ErrNotFound
}

func (s *faultyStore) Put(_ context.Context, key string, value []byte) error {
	switch {
	case s.isCrashed:
		return errFault
	case s.isFull:
		return s.write("  Put", key, string(value), "FULL")
	}
	return s.write("  Put", key, string(value), s.fault("FAILS", "CRASHES", "FULL"))
}

func (s *faultyStore) Delete(_ context.Context, key string) error {
	if s.isCrashed {
		return errFault
	}
	s.hasDeletedIndex = s.hasDeletedIndex || key == primaryKey || key == copyKey
	hadValue := s.cells[key].value != ""
	err := s.write("  Delete", key, "", s.fault("FAILS", "CRASHES"))
	if err == nil && hadValue {
		s.mayFreeSpace()
	}
	return err
}

func (s *faultyStore) List(_ context.Context, prefix string) ([]string, error) {
	var keys []string
	for key, c := range s.cells {
		if strings.HasPrefix(key, prefix) && c.value != "" {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

func (s *faultyStore) write(op, key, value, fault string) error {
	s.calls.writes++
	if fault == "" {
		s.log = append(s.log, event{op, key, value})
		s.cells[key] = cell{value: value}
		return nil
	}
	s.log = append(s.log, event{op + " " + fault, key, value})
	s.hasFailed, s.isCrashed, s.isFull = true, fault == "CRASHES", s.isFull || fault == "FULL"
	if fault != "FULL" {
		c := s.cells[key]
		c.pending = append(slices.Clip(c.pending), value)
		s.cells[key] = c
	}
	return errFault
}
