// Mixed runs a network of nodes of several builds, each a process, linked by gRPC on loopback:
//
//	mixed <node program of a released commit>... <node program of today>
//
// Every node has to hear of all writes and deletions of the others. Then nodes of today replace the released nodes, one by one, each with
// the ID and the store of the node before. In the end all nodes stop, and what the last released node has stored has to come back. It takes
// some seconds, and a minute at most. The exit status is 0 if all of that went well.
//
// For each released build, it also checks that today's node reads the whole store of that build, and that an idle
// cluster of both builds stays quiet after its tombstones have aged.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	nodes = 6  // that take turns with the builds at first
	infos = 80 // that each node writes: the first released nodes compress frames of 32 and more
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: mixed released... today")
		os.Exit(2)
	}
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mixed:", err)
		os.Exit(1)
	}
}

// A scenario runs on a cluster of its own, and reports its progress to step.
type scenario func(c *cluster, step func(string, ...any)) error

// run runs all scenarios concurrently, because they mostly wait for timers.
func run(builds []string) error {
	today := builds[len(builds)-1]
	scenarios := map[string]scenario{
		"rolling upgrade": func(c *cluster, step func(string, ...any)) error { return c.roll(builds, step) },
	}
	for i, released := range builds[:len(builds)-1] {
		scenarios[fmt.Sprint("store of build ", i+1)] = func(c *cluster, step func(string, ...any)) error {
			return c.reopen(released, today, i+1, step)
		}
		scenarios[fmt.Sprint("idle with build ", i+1)] = func(c *cluster, step func(string, ...any)) error {
			return c.idle(released, today, step)
		}
	}
	results := make(chan error)
	for name, s := range scenarios {
		go func() { results <- s.run(name) }()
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
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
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

// roll starts a cluster of all builds, and upgrades its nodes one by one.
func (c *cluster) roll(builds []string, step func(string, ...any)) error {
	if err := c.mix(builds, step); err != nil {
		return err
	}
	today, kept := builds[len(builds)-1], 0
	for id := 1; id <= nodes; id++ {
		build := (id - 1) % len(builds)
		switch build {
		case len(builds) - 1: // today's
			continue
		case len(builds) - 2:
			if kept == 0 {
				kept = id // it is the last one to be upgraded
				continue
			}
		}
		if err := c.upgrade(id, today); err != nil {
			return fmt.Errorf("upgrade of node %d, of build %d: %w", id, build+1, err)
		}
		step("node %d is of today, with the store of build %d, and all have %d infos", id, build+1, len(c.want))
	}
	if err := c.restore(kept, today); err != nil {
		return fmt.Errorf("restart of all: %w", err)
	}
	step("after a stop of all, the store of node %d, a released one, had all %d infos", kept, len(c.want))
	return c.stopAll()
}

// mix starts nodes of all builds, which write, change and delete infos.
func (c *cluster) mix(builds []string, step func(string, ...any)) error {
	for id := 1; id <= nodes; id++ {
		if err := c.start(id, builds[(id-1)%len(builds)]); err != nil {
			return err
		}
		if err := c.write(id, "first", infos); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("first writes: %w", err)
	}
	step("%d nodes of %d builds have the %d infos of all", nodes, len(builds), len(c.want))

	for id := 1; id <= nodes; id++ { // at the next node, which is of the next build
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
	step("each has changed and deleted infos of a node of another build")
	return nil
}

// upgrade replaces a node, while another one writes. Node 1 is killed.
func (c *cluster) upgrade(id int, program string) error {
	if err := c.stop(id, id == 1); err != nil {
		return err
	}
	if err := c.write(id%nodes+1, "meanwhile", infos); err != nil {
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

// restore stops all nodes, starts one with the store that it had, and the others once it has all infos.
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
	for id := 1; id <= nodes; id++ {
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

// key names the i-th info that node id writes in a round.
func key(id int, round string, i int) string { return fmt.Sprintf("app:%d:%s:%d", id, round, i) }

// report says what each node lacks, and returns the end of its log.
func (c *cluster) report() error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		n := c.nodes[id]
		var wrong []string
		for _, k := range slices.Sorted(maps.Keys(c.want)) {
			if n.has[k] != c.want[k] {
				wrong = append(wrong, fmt.Sprintf("%s is %q, want %q", k, n.has[k], c.want[k]))
			}
		}
		for _, k := range slices.Sorted(maps.Keys(n.has)) {
			if _, ok := c.want[k]; !ok {
				wrong = append(wrong, k+" is there, and was deleted")
			}
		}
		log, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprint(id, ".log")))
		if err != nil {
			errs = append(errs, err)
		}
		errs = append(errs, fmt.Errorf("node %d (%s), %d infos differ, first %q; its log ends with\n%s",
			id, n.cmd.Path, len(wrong), wrong[:min(3, len(wrong))], log[max(0, len(log)-2000):]))
	}
	return errors.Join(errs...)
}
