package livestest

// This file has the surroundings of the nodes.

import (
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// latency is the one-way latency of a site. With less, a deletion often overtakes a start that has not waited for it.
const latency = 10 * time.Millisecond

// forever outlasts every life.
const forever = 24 * time.Hour

// A site is a deployment with services, which are DNS names that list its pods.
type site struct {
	*gossiptest.Sim
	*gossiptest.Deployment
	latency  time.Duration
	broker   *gossiptest.Broker // nil unless the pods use one
	services map[string]bool    // whether each name lists only the ready pods
	launched []*pod
}

func newSite(sim *gossiptest.Sim) *site {
	s := &site{Sim: sim, Deployment: gossiptest.NewDeployment(sim), services: map[string]bool{}}
	s.setLatency(latency)
	s.Cleanup(func() {
		for _, p := range s.launched {
			if warnings := p.log.String(); s.Failed() && warnings != "" {
				s.Logf("the warnings of %s at %s:\n%s", p.name, p.ip, warnings)
			}
		}
	})
	return s
}

// setLatency makes a dial take a round trip. A node gives up an unanswered one before the network does.
func (s *site) setLatency(d time.Duration) {
	s.latency = d
	s.Network(gossiptest.NetworkModel{Latency: d, Jitter: -1, DialLatency: 2 * d, DialTimeout: 2 * time.Minute})
}

func ip(n int) string { return fmt.Sprint("198.51.100.", n) }

func (s *site) must(err error) {
	s.Helper()
	nodetest.Must(s, err)
}

// addService makes a DNS name list the running pods, or only the ready ones.
func (s *site) addService(name string, isOnlyReady bool) {
	s.services[name] = isOnlyReady
	s.updateServices()
}

func (s *site) updateServices() {
	for name, isOnlyReady := range s.services {
		var ips []string
		for _, p := range s.launched {
			if !p.isGone && (!isOnlyReady || p.hasReturned && p.err == nil) {
				ips = append(ips, p.ip)
			}
		}
		s.SetDNS(name, ips...)
	}
}

// failDNS makes all lookups fail for d.
func (s *site) failDNS(d time.Duration) {
	s.Faults(fault.Fault{Kind: fault.ResolverError, At: s.Now(), For: d})
	s.RunFor(0)
}

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

// skipUnlessFull skips a test, or the rest of one, that takes many seconds. The reason says why it does.
func skipUnlessFull(t *testing.T, reason string) {
	t.Helper()
	if !isFull() {
		t.Skip("needs GRAPEVINE_FULL=1: " + reason)
	}
}

// lives counts the lives that each test has declared. The tests do not run in parallel.
var lives = map[*testing.T]int{}

// isSampled reports whether the next life of t runs. All lives run only with GRAPEVINE_FULL=1, and the first life of a test always
// does. The strides have no factor in common with the sizes of the tables, so that a sample varies every column.
func isSampled(t *testing.T) bool {
	stride := 7
	switch {
	case isFull():
		stride = 1
	case testing.Short():
		stride = 53
	}
	lives[t]++
	return (lives[t]-1)%stride == 0
}

// inOrder iterates over a table in the order of its names, so that isSampled chooses the same rows every time.
func inOrder[V any](table map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, name := range slices.Sorted(maps.Keys(table)) {
			if !yield(name, table[name]) {
				return
			}
		}
	}
}
