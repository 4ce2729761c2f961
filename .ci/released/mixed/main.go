// Mixed tests a cluster whose nodes run different releases. Each node is a process, and the nodes connect over gRPC
// on the loopback interface:
//
//	mixed [flags] <directory of an earlier release>... <directory of the current build>
//
// The directories are those of consecutive releases, from the one that -first names. Each contains a build of
// .ci/released/node and, since release 4, of .ci/released/service and .ci/released/rooms. Since release 5, it has one of
// .ci/released/limiter too, and since release 7 one of .ci/released/presence.
//
// First, every node must receive all writes and deletions of the others. Then the nodes are upgraded one by one to
// the current build, keeping their IDs and stores. Finally all nodes stop, and the cluster must recover every entry
// from the store of the last node that ran an earlier release. This runs with and without zone labels.
//
// For each earlier release, mixed also checks that the current build can read the whole store of that release,
// that an idle cluster of both builds stays quiet after its tombstones have aged, that both builds exchange large
// values and bursts of writes, that the release can be the hub of a dial-only node, that a new node becomes ready
// in its cluster and finds it among silent seeds, that live members survive the deletion of their descriptors, that revisions,
// repairs and announcements work through it, and that a call to it fails with the right error.
// Since release 4, it also checks calls, events and counters: between the builds, with dial-only nodes,
// across an upgrade and a rollback, on topics with aliases, on hundreds of topics, and while the current build shuts down.
// Since release 5, it checks that both builds share a rate limit.
// Since release 7, it checks that both builds restore and hide each other's announcements, and that an upgrade and
// its rollback make no more users appear offline than a rolling restart does.
// Since release 8, it checks that a released node accepts the winner of a conflict, which it has lost, in a full exchange.
// Since release 9, it checks that both builds hold the mean rate of an overloaded limiter, and that neither starves the other.
//
// Most scenarios take a few seconds, and each times out after two minutes. The exit status is 0 if all checks pass.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"time"
)

const (
	// infos is the number of entries that each node writes per round. It is large enough to trigger compression:
	// release 1 (see docs/releases.md) compresses frames that have 32 or more entries.
	infos = 80

	// scenariosPerCPU limits the scenarios that run concurrently. Each release adds a dozen, and on a busy machine their
	// processes would starve each other until dials and shutdowns time out.
	scenariosPerCPU = 6

	// minRolled is the smallest cluster for a rolling upgrade: one node that is killed, one that stops cleanly, one that
	// keeps its release, and a current one. If there are fewer builds, several nodes run the oldest.
	minRolled = 4

	firstWithServices = 4  // the first release that has calls, events and counters
	firstWithHorizon  = 4  // the first release in which a value can override a tombstone with a later timestamp
	firstWithRoutes   = 5  // the first release in which dial-only nodes can be called
	firstWithLimiter  = 5  // the first release that has rate limiters
	firstWithGuard    = 5  // the first release that does not delete the descriptor of a live member
	firstWithAnnounce = 7  // the first release that makes announcements, and hides those of a failed node
	firstWithWinners  = 8  // the first release that is tested as a peer that has lost the winner of a conflict
	firstWithHandover = 8  // the first release that hands over its shared keys before it leaves
	firstWithNames    = 9  // the first release in which a topic and its alias are separate
	firstWithOverload = 9  // the first release whose rate limiter is tested under sustained overload
	firstWithGrace    = 11 // the first release that keeps a departed node's shared keys until their handover arrives
)

// options holds the flags.
type options struct {
	first int
	short bool
	run   regexp.Regexp
}

func main() {
	var opts options
	flag.IntVar(&opts.first, "first", 1, "`number` of the release in the first directory")
	flag.BoolVar(&opts.short, "short", false, "omit the scenarios that a pause of a few seconds can make fail")
	flag.TextVar(&opts.run, "run", regexp.MustCompile(""), "run only the scenarios whose names match this `regexp`")
	flag.Parse()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "usage: mixed [flags] released... current")
		flag.PrintDefaults()
		os.Exit(2)
	}
	if err := run(flag.Args(), &opts); err != nil {
		fmt.Fprintln(os.Stderr, "mixed:", err)
		os.Exit(1)
	}
}

// A scenario is a test that runs on its own cluster and reports its progress by calling step.
type scenario func(c *cluster, step func(string, ...any)) error

// run runs the scenarios that opts selects.
func run(dirs []string, opts *options) error {
	var builds []string
	for _, dir := range dirs {
		builds = append(builds, filepath.Join(dir, "node"))
	}
	current := builds[len(builds)-1]
	deploys := map[string]scenario{} // these run last, because a handover fails if a node gets no CPU for two seconds
	scenarios := map[string]scenario{
		"rolling upgrade": func(c *cluster, step func(string, ...any)) error { return c.roll(builds, step) },
		"rolling upgrade with zones": func(c *cluster, step func(string, ...any)) error {
			c.env = append(c.env, "ZONES=1")
			return c.roll(builds, step)
		},
	}
	if !opts.short {
		scenarios["replaced tombstones, holder dials"] = func(c *cluster, step func(string, ...any)) error {
			return c.replaceTombstones(current, current, true, step)
		}
	}
	for i, released := range builds[:len(builds)-1] {
		build := opts.first + i
		scenarios[fmt.Sprint("store of build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.reopen(released, current, build, step)
		}
		scenarios[fmt.Sprint("idle with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.idle(released, current, step)
		}
		scenarios[fmt.Sprint("bulk with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.bulk(released, current, step)
		}
		scenarios[fmt.Sprint("calls with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.calls(released, current, build, step)
		}
		scenarios[fmt.Sprint("dial-only with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.dialOnly(released, current, step)
		}
		scenarios[fmt.Sprint("events through build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.forwardEvents(released, step)
		}
		scenarios[fmt.Sprint("readiness with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.joinReady(released, step)
		}
		scenarios[fmt.Sprint("silent seeds with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.searchSeeds(released, step)
		}
		scenarios[fmt.Sprint("reserved keys with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.deleteMembers(released, current, build, step)
		}
		scenarios[fmt.Sprint("revisions with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.awaitRevisions(released, current, step)
		}
		scenarios[fmt.Sprint("repair with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.repair(released, current, build >= firstWithHorizon, step)
		}
		scenarios[fmt.Sprint("announcements with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.announce(released, current, build, step)
		}
		if build >= firstWithAnnounce {
			scenarios[fmt.Sprint("announcements of build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.shareKey(current, released, step)
			}
			scenarios[fmt.Sprint("announcements read by build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.shareKey(released, current, step)
			}
		}
		if build >= firstWithAnnounce && !opts.short {
			deploys[fmt.Sprint("deploys from build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.compareDeploys(filepath.Join(dirs[i], "presence"), filepath.Join(dirs[len(dirs)-1], "presence"), build, step)
			}
		}
		if build >= firstWithWinners && !opts.short {
			for dialer, holderDials := range map[string]bool{"peer": false, "holder": true} {
				suffix := fmt.Sprintf("with build %d, %s dials", build, dialer)
				scenarios["replaced overrides "+suffix] = func(c *cluster, step func(string, ...any)) error {
					return c.replaceOverrides(released, current, holderDials, step)
				}
				if holderDials {
					continue // the peer would have to request the winners, which only the current build does; see above
				}
				scenarios["replaced tombstones "+suffix] = func(c *cluster, step func(string, ...any)) error {
					return c.replaceTombstones(released, current, holderDials, step)
				}
			}
		}
		if build >= firstWithLimiter && !opts.short {
			scenarios[fmt.Sprint("rate limit with build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.shareLimit(filepath.Join(dirs[i], "limiter"), filepath.Join(dirs[len(dirs)-1], "limiter"), build > firstWithLimiter, step)
			}
		}
		if build > firstWithLimiter && !opts.short {
			scenarios[fmt.Sprint("rate limit of many tenants with build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.shareManyTenants(filepath.Join(dirs[i], "limiter"), filepath.Join(dirs[len(dirs)-1], "limiter"), step)
			}
		}
		if build >= firstWithOverload && !opts.short {
			for _, rate := range []int{2, 20} { // at the low rate, the nodes compete for each single token
				for _, allowance := range []string{"", "1"} {
					name := fmt.Sprintf("overload with build %d, %d a second, allowance %s", build, rate, cmp.Or(allowance, "unset"))
					scenarios[name] = func(c *cluster, step func(string, ...any)) error {
						return c.shareOverload(filepath.Join(dirs[i], "limiter"), filepath.Join(dirs[len(dirs)-1], "limiter"), rate, allowance, step)
					}
				}
			}
		}
		if build < firstWithServices {
			continue
		}
		if build > firstWithServices && !opts.short { // one run of release 4 can never publish on more than 256 topics
			deploys[fmt.Sprint("rooms with build ", build)] = func(c *cluster, step func(string, ...any)) error {
				return c.upgradeRooms(filepath.Join(dirs[i], "rooms"), filepath.Join(dirs[len(dirs)-1], "rooms"), step)
			}
		}
		released, current := filepath.Join(dirs[i], "service"), filepath.Join(dirs[len(dirs)-1], "service")
		scenarios[fmt.Sprint("services with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.exchange(released, current, step)
		}
		scenarios[fmt.Sprint("stored events of build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.resume(released, current, build, step)
		}
		scenarios[fmt.Sprint("routes with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.route(released, current, build, step)
		}
		scenarios[fmt.Sprint("shutdown with build ", build)] = func(c *cluster, step func(string, ...any)) error {
			return c.shutDown(released, current, step)
		}
	}
	for _, group := range []map[string]scenario{scenarios, deploys} {
		maps.DeleteFunc(group, func(name string, _ scenario) bool { return !opts.run.MatchString(name) })
	}
	if len(scenarios)+len(deploys) == 0 {
		return fmt.Errorf("no scenario matches %v", &opts.run)
	}
	return errors.Join(runAll(scenarios), runAll(deploys))
}

// runAll runs the scenarios concurrently, because they mostly wait for timers.
func runAll(scenarios map[string]scenario) error {
	results := make(chan error)
	slots := make(chan struct{}, scenariosPerCPU*runtime.NumCPU())
	for name, s := range scenarios {
		go func() {
			slots <- struct{}{}
			err := s.run(name)
			<-slots
			results <- err
		}()
	}
	var errs []error
	for range scenarios {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

func (s scenario) run(name string) error {
	dir, err := os.MkdirTemp("", "mixed")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	c := &cluster{ctx: ctx, dir: dir, events: make(chan event), want: map[string]string{}}
	defer c.wait()
	defer cancel()

	begin := time.Now()
	err = s(c, func(format string, args ...any) {
		fmt.Printf("%5d ms  %s: %s\n", time.Since(begin).Milliseconds(), name, fmt.Sprintf(format, args...))
	})
	if err != nil {
		return errors.Join(fmt.Errorf("%s: %w", name, err), c.report())
	}
	return nil
}

// roll starts a cluster with one node of each build, and upgrades its nodes one by one. The last node of an earlier
// release keeps its build until the whole cluster restarts.
func (c *cluster) roll(builds []string, step func(string, ...any)) error {
	for len(builds) < minRolled {
		builds = slices.Concat(builds[:1], builds)
	}
	if err := c.mix(builds, step); err != nil {
		return err
	}
	current, kept := builds[len(builds)-1], len(builds)-1
	for id := 1; id < kept; id++ {
		if err := c.upgrade(id, current); err != nil {
			return fmt.Errorf("upgrade node %d: %w", id, err)
		}
		step("upgraded node %d; all nodes have %d entries", id, len(c.want))
	}
	if err := c.restore(kept, current); err != nil {
		return fmt.Errorf("full cluster restart: %w", err)
	}
	step("after a full restart, the store that node %d wrote with an earlier release had all %d entries", kept, len(c.want))
	return c.stopAll()
}

// mix starts one node of each build and checks that their writes, updates and deletions reach every node. A node's ID
// is the position of its build, counting from 1.
func (c *cluster) mix(builds []string, step func(string, ...any)) error {
	nodes := len(builds)
	for id := 1; id <= nodes; id++ {
		if err := c.start(id, builds[id-1]); err != nil {
			return err
		}
		if err := c.write(id, "first", infos); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("first writes: %w", err)
	}
	step("the nodes of %d builds have all %d entries", nodes, len(c.want))

	// Each node updates and deletes entries written by the next node, which runs a different build.
	for id := 1; id <= nodes; id++ {
		for i := range infos / 4 {
			if err := c.put(id, key(id%nodes+1, "first", i), "changed"); err != nil {
				return err
			}
			if err := c.drop(id, key(id%nodes+1, "first", infos-1-i)); err != nil {
				return err
			}
		}
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("changes and deletions: %w", err)
	}
	step("each node updated and deleted entries written by another build")
	return nil
}

// upgrade restarts node id with program, and writes on another node while it is down. Node 1 is killed rather than
// stopped cleanly, to cover crashes.
func (c *cluster) upgrade(id int, program string) error {
	if err := c.stop(id, id == 1); err != nil {
		return err
	}
	if err := c.write(id%len(c.nodes)+1, "meanwhile", infos); err != nil {
		return err
	}
	if err := c.start(id, program); err != nil {
		return err
	}
	if err := c.write(id, "again", infos); err != nil {
		return err
	}
	return c.agree()
}

// restore stops all nodes and then restarts only the node whose ID is "first". That node must recover every entry
// from its store. Then restore starts the other nodes.
func (c *cluster) restore(first int, program string) error {
	if err := c.stopAll(); err != nil {
		return err
	}
	if err := c.start(first, program); err != nil {
		return err
	}
	if err := c.agree(); err != nil {
		return err
	}
	for id := 1; id <= len(c.nodes); id++ {
		if id != first {
			if err := c.start(id, program); err != nil {
				return err
			}
		}
	}
	return c.agree()
}

func (c *cluster) stopAll() error {
	for id := 1; id <= len(c.nodes); id++ {
		if err := c.stop(id, false); err != nil {
			return err
		}
	}
	return nil
}

// key returns the i-th key that node id writes in the given round.
func key(id int, round string, i int) string { return fmt.Sprintf("app:%d:%s:%d", id, round, i) }

// report returns an error that lists, for each node, the entries that differ from c.want and the end of its log.
func (c *cluster) report() error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		n := c.nodes[id]
		var wrong []string
		for _, k := range slices.Sorted(maps.Keys(c.want)) {
			if n.has[k] != c.want[k] {
				wrong = append(wrong, fmt.Sprintf("%s is %.40q, want %.40q", k, n.has[k], c.want[k]))
			}
		}
		for _, k := range slices.Sorted(maps.Keys(n.has)) {
			if _, ok := c.want[k]; !ok {
				wrong = append(wrong, k+" is present, want deleted")
			}
		}
		log, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprint(id, ".log")))
		if err != nil {
			errs = append(errs, err)
		}
		errs = append(errs, fmt.Errorf("node %d (%s), %d entries differ, first %q; its log ends with\n%s",
			id, n.cmd.Path, len(wrong), wrong[:min(3, len(wrong))], log[max(0, len(log)-2000):]))
	}
	return errors.Join(errs...)
}
