package overlaptest

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// keyPrefix selects the entries that a node persists. The methods of node add it to each key.
const keyPrefix = "k:"

// A node is the part of grapevine.Node that the tests use, in either release.
type node interface {
	// apply calls Put or Delete. The argument isStored is the value of WriteOptions.Stored.
	apply(ctx context.Context, c change, isStored bool) error
	entries() entries
	has(key string) bool
	storeErrors() uint64

	WaitStored(context.Context) error
	Shutdown(context.Context) error
	Close() error
	Done() <-chan struct{}
}

// A change is a write of one entry.
type change struct {
	key   string
	value string        // empty for a deletion
	ttl   time.Duration // zero if the entry does not expire

	version  time.Time // WriteOptions.Version
	isRepair bool      // WriteOptions.Repair
}

func (c change) isDeletion() bool { return c.value == "" }

// entries holds the values that a node shows, by key. No value is empty.
type entries map[string]string

// count returns the number of keys that begin with prefix.
func (e entries) count(prefix string) int {
	n := 0
	for key := range e {
		if strings.HasPrefix(key, prefix) {
			n++
		}
	}
	return n
}

// A nodeConfig is the configuration of a node, in terms that both releases share.
type nodeConfig struct {
	settings
	seed      uint64
	store     storage.Store
	transport transport.Transport
	resolvers []resolver.Resolver
	clock     clock.Clock
	logger    *slog.Logger
}

// A startFunc calls grapevine.Start of one release.
type startFunc func(context.Context, nodeConfig) (node, error)

// A release says which code a process runs.
type release int

const (
	current  release = iota // the working tree
	previous                // the latest release, whose processes an upgrade replaces
)

func (r release) String() string { return [...]string{current: "current", previous: "previous"}[r] }

// starter returns the function that starts a node of the release, or nil if the test binary lacks its code.
func (r release) starter() startFunc {
	if r == current {
		return startAdapter
	}
	return released()
}

// need skips the test if the test binary lacks the code of the release.
func (r release) need(t *testing.T) {
	t.Helper()
	if r.starter() == nil {
		t.Skip("needs the code of the latest release; run .ci/released/overlaps")
	}
}

// withEachPredecessor runs f as a subtest for an old process of each release.
func withEachPredecessor(t *testing.T, f func(t *testing.T, old settings)) {
	for _, r := range []release{current, previous} {
		t.Run(r.String(), func(t *testing.T) {
			r.need(t)
			f(t, pod().of(r))
		})
	}
}
