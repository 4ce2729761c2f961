package gossiptest

import (
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// noteStarting records which hosts are still starting, because a test sees only the consequence, such as a timeout. It is
// called after the first failure and before the hosts are stopped, and only the first call has an effect.
func (s *Sim) noteStarting() {
	const shown = 5
	if s.hasNotedStarting.Swap(true) {
		return
	}

	var lines []string
	for i := range s.world.Len() {
		r := s.world.Host(i).Run()
		if r == nil {
			continue
		}
		switch isStarting, why := r.Startup(); {
		case isStarting && why != nil:
			lines = append(lines, fmt.Sprintf("  %s is still starting: %v\n", r.HostName(), why))
		case isStarting:
			lines = append(lines, fmt.Sprintf("  %s is still starting: %s has not returned\n", r.HostName(), newAppName))
		}
	}
	if more := len(lines) - shown; more > 0 {
		lines = append(lines[:shown], fmt.Sprintf("  and %d more hosts\n", more))
	}

	lines = append(lines, s.describeMachines())

	s.mu.Lock()
	defer s.mu.Unlock()
	s.starting = strings.Join(lines, "")
}

const newAppName = "the function passed to NewCluster"

// reportHung records that a host has not stopped in time after the given cause.
func (s *Sim) reportHung(host int, cause string) {
	name, function := simhost.Name(host), "Run"
	for _, h := range s.bootingHosts.Range {
		if h.(*Host).index == host && !isDone(h.(*Host).run.Done()) {
			function = "still starting: " + newAppName
		}
	}
	s.Errorf("%s: %s did not return within %v after %s%s", name, function, hostStopTimeout, cause, stacksOf(name))
}
