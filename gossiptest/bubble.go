package gossiptest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// Bubble is a variant of [Run] for code that loads certificates from files. Its virtual clock starts at the current
// time instead of in the year 2000, so the certificates are valid. Bubble tries one seed unless GOSSIPTEST_RUNS is
// set, never checks that a run is deterministic, and does not save failures. Its failure reports also show the
// final state of each host.
//
// Use Run for everything else, including code that uses gRPC, TLS or HTTP (see [Host.Listen]).
func Bubble(t *testing.T, body func(s *Sim)) {
	t.Helper()
	newBubbleRunner(t, body).runSeeds()
}

func newBubbleRunner(t *testing.T, body func(s *Sim)) *runner {
	t.Helper()
	e := readSettings(t, 1)
	e.check, e.save = "none", false
	r := newRunner(t, e, body)
	r.bubbleMode = true
	return r
}

// finalState returns a description of the hosts at the end of a run. It returns "" if an application panics or does not
// respond within a second. The timeout is needed because the application may be waiting for the simulated network,
// which is no longer running.
func (s *Sim) finalState() string {
	text := make(chan string, 1)
	go func() {
		defer close(text)
		defer func() { _ = recover() }()
		text <- s.describeHosts()
	}()
	select {
	case t := <-text:
		return t
	case <-time.After(time.Second):
		return ""
	}
}

func (s *Sim) describeHosts() string {
	s.mu.Lock()
	owners := slices.Clone(s.owners)
	s.mu.Unlock()
	var b strings.Builder
	for host, o := range owners {
		runs, links := s.world.Host(host).Count()
		if o.cluster.Up(o.i) {
			fmt.Fprintf(&b, "%s: up, run %d, %d connections%s\n", simhost.Name(host), runs, links, describeApp(o.cluster.appOrNil(o.i)))
		} else {
			fmt.Fprintf(&b, "%s: down, after run %d\n", simhost.Name(host), runs)
		}
	}
	return b.String()
}

// describeApp summarizes an application by calling its Status or String method. It returns "" if the application
// has neither.
func describeApp(app any) string {
	switch app := app.(type) {
	case interface {
		Status() gossip.Status
		CheckReady() error
	}:
		st := app.Status()
		var peers []string
		for _, l := range st.Links {
			peers = append(peers, fmt.Sprint(l.Peer.NodeID))
		}
		return fmt.Sprintf("; node %d, ready %v, partitioned %v, links to %s",
			st.NodeID, app.CheckReady() == nil, st.Partitioned, strings.Join(peers, " "))
	case fmt.Stringer:
		return "; " + app.String()
	}
	return ""
}
