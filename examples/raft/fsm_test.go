package raft_test

import (
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// register is the replicated state machine: a single string value.
type register struct {
	mu    sync.Mutex // mu guards value.
	value string
}

var _ raft.FSM = (*register)(nil)

// get returns the local value, which may be stale.
func (r *register) get() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.value
}

func (r *register) set(value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.value = value
}

// Apply stores the log entry's data, unless it is empty, and returns the current value. An empty entry is a read.
func (r *register) Apply(l *raft.Log) any {
	if len(l.Data) > 0 {
		r.set(string(l.Data))
	}
	return r.get()
}

// Snapshot returns a snapshot of the current value.
func (r *register) Snapshot() (raft.FSMSnapshot, error) { return snapshot(r.get()), nil }

// Restore replaces the value with the contents of a snapshot.
func (r *register) Restore(from io.ReadCloser) error {
	defer from.Close()
	value, err := io.ReadAll(from)
	if err == nil {
		r.set(string(value))
	}
	return err
}

type snapshot string

func (s snapshot) Persist(to raft.SnapshotSink) error {
	if _, err := io.WriteString(to, string(s)); err != nil {
		return err
	}
	return to.Close()
}

func (s snapshot) Release() {}
