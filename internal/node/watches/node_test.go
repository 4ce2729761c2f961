package watches

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

var kindNames = map[core.ChangeKind]string{core.Added: "added", core.Updated: "updated", core.Refreshed: "refreshed",
	core.Expired: "expired", core.Deleted: "deleted"}

// A node stands in for the event loop. It runs the posted functions only when the test asks for that.
type node struct {
	*Dispatcher
	shared     Config
	records    *readindex.Index
	goroutines tasks.Group

	mu           sync.Mutex
	posted       []func()
	unregistered []*Watch
}

func newNode(t *testing.T) *node {
	n := &node{records: new(readindex.Index)}
	n.shared = Config{Clock: &jobs.Clock{Source: clock.System()}, Counters: new(Counters), Stopping: new(atomic.Bool),
		Post: n.post, Gate: func(string) {}, Unregister: func(w *Watch) {
			n.unregistered = append(n.unregistered, w)
			n.post(func() { n.Remove(w) })
		}}
	n.Dispatcher = NewDispatcher(LoopConfig{Records: n.records, Active: new(sync.Map), System: new(atomic.Pointer[core.Record]),
		Jobs: jobs.New(jobs.Config{Clock: n.shared.Clock, Context: t.Context(), Post: n.post, Group: &n.goroutines})})
	return n
}

func (n *node) post(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.posted = append(n.posted, f)
}

func (n *node) runPosted() {
	n.mu.Lock()
	posted := n.posted
	n.posted = nil
	n.mu.Unlock()
	for _, f := range posted {
		f()
	}
}

func (n *node) watch(opts Options, p ...keymatch.Pattern) *Watch {
	opts.Patterns = p
	return New(&n.shared, opts)
}

func (n *node) callback(p keymatch.Pattern) *Watch {
	return n.watch(Options{Sync: true, Callback: func(*core.Record) {}}, p)
}
