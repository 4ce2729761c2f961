package events

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// This file restores the events that an earlier run of the node has displaced.
//
// If the clock was set back at a restart, the earlier run's entries have later timestamps than the new ones. They win
// if the node reuses their keys before it has received them. A second write wins in turn, because the node has seen the
// entry by then.

// A backup holds the events that a sender published while events of an earlier run could still exist. Their values
// share memory with the replica. Only the event loop uses a backup.
type backup struct {
	byKey     map[string]savedEvent
	displaced []string // keys of byKey
}

type savedEvent struct {
	value   string
	written time.Duration // monotonic time
}

// noticeEntry tells s about a new entry of its topic. It runs on the event loop.
func (s *sender) noticeEntry(key, value string, written time.Duration) {
	if written-s.bus.node.Created >= s.retention {
		delete(s.backup.byKey, key)
		return
	}
	rec, ok := parseRecord(value)
	switch saved, isSaved := s.backup.byKey[key]; {
	case !ok:
	case rec.run == s.run:
		if s.backup.byKey == nil {
			s.backup.byKey = make(map[string]savedEvent)
		}
		s.backup.byKey[key] = savedEvent{value, written}
	case isSaved && written < saved.written:
		s.backup.displaced = append(s.backup.displaced, key)
		s.bus.visitSoon(s)
	}
}

// restore writes the displaced events again, with what remains of their retention. It frees the backup once the events
// of earlier runs have expired.
func (s *sender) restore(t hook.Turn, now time.Duration) {
	displaced := s.backup.displaced
	s.backup.displaced = nil
	for _, key := range displaced {
		saved := s.backup.byKey[key]
		_, written, ok := s.bus.node.Entries.Lookup(key)
		if ttl := saved.written + s.retention - now; saved.value != "" && ttl > 0 && (!ok || written < saved.written) {
			t.Write(hook.Entry{Key: key, Value: []byte(saved.value), TTL: ttl})
		}
	}
	if now-s.bus.node.Created >= s.retention {
		s.backup = backup{}
	}
}
