// Mixed tests clusters in which some nodes run the latest release, and others the current code. Each node is a process, and
// the nodes connect over the loopback interface:
//
//	mixed [flags] <directory of the released build> <directory of the current build>
//
// Each directory contains builds of the programs node, server, service, rooms, limiter and presence in .ci/released. The function
// run lists the scenarios, and the comment of each says what it checks.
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
	// infos is the number of entries that each node writes per round.
	infos = 80

	// scenariosPerCPU limits the scenarios that run concurrently. On a busy machine, their processes
	// would starve each other until dials and shutdowns time out.
	scenariosPerCPU = 6
)

// options holds the flags.
type options struct {
	short bool
	run   regexp.Regexp
}

func main() {
	var opts options
	flag.BoolVar(&opts.short, "short", false, "omit the scenarios that a pause of a few seconds can make fail")
	flag.TextVar(&opts.run, "run", regexp.MustCompile(""), "run only the scenarios whose names match this `regexp`")
	flag.Parse()
	if flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: mixed [flags] released current")
		flag.PrintDefaults()
		os.Exit(2)
	}
	if err := run(flag.Arg(0), flag.Arg(1), &opts); err != nil {
		fmt.Fprintln(os.Stderr, "mixed:", err)
		os.Exit(1)
	}
}

// A scenario is a test that runs on its own cluster and reports its progress by calling step.
type scenario func(c *cluster, step func(string, ...any)) error

// A comparison is a scenario that takes the paths of two builds of one program.
type comparison func(c *cluster, released, current string, step func(string, ...any)) error

// run runs the scenarios that opts selects.
func run(releasedDir, currentDir string, opts *options) error {
	with := func(program string, f comparison) scenario {
		return func(c *cluster, step func(string, ...any)) error {
			return f(c, filepath.Join(releasedDir, program), filepath.Join(currentDir, program), step)
		}
	}
	swapped := func(f comparison) comparison {
		return func(c *cluster, released, current string, step func(string, ...any)) error {
			return f(c, current, released, step)
		}
	}
	releasedNode := filepath.Join(releasedDir, "node")
	scenarios := map[string]scenario{
		"rolling upgrade": with("node", (*cluster).roll),
		"rolling upgrade with zones": with("node", func(c *cluster, released, current string, step func(string, ...any)) error {
			c.env = append(c.env, "ZONES=1")
			return c.roll(released, current, step)
		}),
		"rolling upgrade of servers without keys":   with("server", replaceServers(nil, nil)),
		"rolling upgrade of servers with keys":      with("server", replaceServers([]string{withKey}, []string{withKey})),
		"rolling upgrade of servers that adds keys": with("server", replaceServers(nil, []string{withKey, withPlaintext}, []string{withKey})),

		"store":                              with("node", (*cluster).reopen),
		"store with a narrow list":           with("node", (*cluster).widen),
		"restart of all":                     with("node", (*cluster).restartAll),
		"idle":                               with("node", (*cluster).idle),
		"bulk":                               with("node", (*cluster).bulk),
		"query":                              with("node", (*cluster).query),
		"dial-only":                          with("node", (*cluster).dialOnly),
		"revisions":                          with("node", (*cluster).awaitRevisions),
		"repair":                             with("node", (*cluster).repair),
		"relayed announcements":              with("node", (*cluster).announce),
		"announcements of the current build": with("node", (*cluster).shareKey),
		"announcements of the release":       with("node", swapped((*cluster).shareKey)),
		"calls, events and counters":         with("service", (*cluster).exchange),
		"stored events":                      with("service", (*cluster).resume),
		"topic names":                        with("service", (*cluster).exchangeOnAllNames),
		"topics with the same keys":          with("service", (*cluster).separateNames),
		"routes":                             with("service", (*cluster).route),
		"shutdown of the current build":      with("service", (*cluster).shutDown),
		"shutdown of the release":            with("service", swapped((*cluster).shutDown)),

		"relayed events": func(c *cluster, step func(string, ...any)) error { return c.forwardEvents(releasedNode, step) },
		"readiness":      func(c *cluster, step func(string, ...any)) error { return c.joinReady(releasedNode, step) },
		"silent seeds":   func(c *cluster, step func(string, ...any)) error { return c.searchSeeds(releasedNode, step) },
	}
	deploys := map[string]scenario{} // these run last, because a handover fails if a node gets no CPU for two seconds
	if !opts.short {
		deploys["presence during deploys"] = with("presence", (*cluster).compareDeploys)
		deploys["rooms"] = with("rooms", (*cluster).upgradeRooms)
		scenarios["long absence"] = with("node", (*cluster).outlastAbsence)
		scenarios["rate limit"] = with("limiter", (*cluster).shareLimit)
		scenarios["rate limit of many tenants"] = with("limiter", (*cluster).shareManyTenants)
		for dialer, holderDials := range map[string]bool{"peer": false, "holder": true} {
			scenarios["replaced overrides, "+dialer+" dials"] = with("node", func(c *cluster, released, current string, step func(string, ...any)) error {
				return c.replaceOverrides(released, current, holderDials, step)
			})
			scenarios["replaced tombstones, "+dialer+" dials"] = with("node", func(c *cluster, released, current string, step func(string, ...any)) error {
				return c.replaceTombstones(released, current, holderDials, step)
			})
		}
		for _, rate := range []int{2, 20} { // at the low rate, the nodes compete for each single token
			for _, allowance := range []string{"", "1"} {
				name := fmt.Sprintf("overload, %d a second, allowance %s", rate, cmp.Or(allowance, "unset"))
				scenarios[name] = with("limiter", func(c *cluster, released, current string, step func(string, ...any)) error {
					return c.shareOverload(released, current, rate, allowance, step)
				})
			}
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

// roll starts a cluster of both builds, and upgrades its nodes one by one. The first is killed, and the second stops cleanly. The
// third keeps its build until the whole cluster restarts, and the cluster must then recover every entry from its store.
func (c *cluster) roll(released, current string, step func(string, ...any)) error {
	const kept = 3
	builds := []string{released, released, released, current}
	if err := c.mix(builds, step); err != nil {
		return err
	}
	for id := 1; id < kept; id++ {
		if err := c.upgrade(id, current); err != nil {
			return fmt.Errorf("upgrade node %d: %w", id, err)
		}
		step("upgraded node %d; all nodes have %d entries", id, len(c.want))
	}
	if err := c.restore(kept, current); err != nil {
		return fmt.Errorf("full cluster restart: %w", err)
	}
	step("after a full restart, the store that node %d wrote with the release had all %d entries", kept, len(c.want))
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
	step("%d nodes have all %d entries", nodes, len(c.want))

	// Each node updates and deletes entries written by the next node.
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
	step("each node updated and deleted entries written by another")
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
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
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
