package modeltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// recoveredWord follows the prefix in the keys that checkRecovery writes.
const recoveredWord = "recovered:"

// An app wraps a node and keeps running after the node stops. A node may stop on its own with a duplicate ID after
// its disk has been copied, and the simulator must not treat that as the application exiting.
type app struct {
	*gossip.Gossip
	store *store
	err   error // result of Gossip.Run; valid once ended is closed
	ended chan struct{}
}

func (a *app) Run(ctx context.Context) error {
	a.err = a.Gossip.Run(ctx)
	close(a.ended)
	<-ctx.Done()
	return nil
}

// node is the model's state of one host.
type node struct {
	disk *disk
	// held is the set of writes that the running node is known to have, unless they were superseded. It is nil
	// while the node is down.
	held writeSet
	// failAt is the value of store.failAt for the node's next incarnation.
	failAt int
	// last is the most recently logged view, used to log only changes.
	last string
}

// A cluster executes a plan and reports each operation to the oracle. It is used only by the test goroutine.
type cluster struct {
	oracle
	plan    plan
	sim     *gossiptest.Sim
	hosts   *gossiptest.Cluster[*app]
	nodes   []*node
	backups map[int]*disk // the latest copy of each node's disk
	cuts    []fault.Fault
	began   time.Time
	log     []string
	err     error // the first violated guarantee

	jumpsEnd time.Duration // when the last clock is correct again

	churned     int                  // number of sessions and jobs so far
	hasJobs     bool                 // whether there has been a job
	sessionEnds map[string]time.Time // when each session would have expired

	// restamped is set if the timestamp of a write changed on the node that wrote it. The plan continues with the
	// new timestamp, so that this error does not hide a later data loss.
	restamped error
}

// execute runs a plan, and then checks that all nodes converge and recover once all faults have ended.
func execute(s *gossiptest.Sim, p plan) *cluster {
	s.MaxSteps(5_000_000)
	c := &cluster{plan: p, sim: s, backups: map[int]*disk{}, began: time.Now(), sessionEnds: map[string]time.Time{}}
	for _, keep := range p.keeps {
		c.nodes = append(c.nodes, &node{disk: newDisk(keep), held: writeSet{}})
	}
	c.logf("KeepInfos %q, KeepNodeID %t, Limits.Tombstones %v", p.keeps, p.keepID, p.budgets)
	c.hosts = gossiptest.NewCluster(s, len(c.nodes), c.newApp)
	c.run(day / 2)
	for _, st := range p.steps {
		if c.err == nil {
			c.do(st)
			c.run(st.pause)
		}
	}
	for _, cut := range c.cuts {
		c.run(cut.End() - s.Now())
	}
	for i := range c.nodes {
		c.start(i)
	}
	c.settle()
	c.checkRecovery()
	return c
}

// checkRecovery checks that the cluster becomes idle and healthy, and that it replicates and persists new writes.
func (c *cluster) checkRecovery() {
	if c.err != nil {
		return
	}
	if c.jumpsEnd > c.sim.Now() {
		c.run(c.jumpsEnd - c.sim.Now())
		c.settle()
	}
	nodes := recoverytest.Of(c.sim, c.hosts, func(a *app) *gossip.Gossip { return a.Gossip })
	nodes.Ping = ping
	if c.err == nil {
		c.err = nodes.AwaitIdle()
	}
	for _, prefix := range keepSets[0] {
		if c.err == nil {
			c.err = nodes.CheckWrites(prefix + recoveredWord)
		}
	}
	c.checkStoresStore()
}

// checkStoresStore checks that the writes of checkRecovery are on the disks, and not only reported to be. It crashes all nodes, and
// runs one at a time, so that no peer can supply a write.
func (c *cluster) checkStoresStore() {
	for i := range c.nodes {
		c.crash(i)
	}
	for i, n := range c.nodes {
		c.start(i)
		for _, prefix := range n.disk.keep {
			if got := nodetest.CountInfos(c.hosts.App(i).Gossip, prefix+recoveredWord); got != len(c.nodes) {
				c.fail(i, fmt.Errorf("recovery: %d of %d new writes under %q have survived a crash", got, len(c.nodes), prefix))
			}
		}
		c.crash(i)
	}
}

func (c *cluster) newApp(h *gossiptest.Host) *app {
	n := c.nodes[h.Index()]
	var seeds []transport.Addr
	for i := range c.nodes {
		seeds = append(seeds, transport.MakeAddr("sim", fmt.Sprint("n", i)))
	}
	a := &app{store: &store{host: h.Store(), disk: n.disk, failAt: n.failAt}, ended: make(chan struct{})}
	cfg := h.Config()
	cfg.Store, cfg.KeepInfos = a.store, n.disk.keep
	if n.disk.keep == nil {
		cfg.KeepInfos = []string{"-"}
	}
	cfg.Resolvers = []resolver.Resolver{resolver.Static(seeds...)}
	cfg.Interval = ping / 2
	cfg.Timers = gossip.Timers{Ping: ping, TombstoneTTL: day, Sentinel: 2 * day, ClusterID: 5 * day}
	cfg.Limits.Tombstones = c.plan.budgets[h.Index()]
	// Nodes evict in different orders. No prefix may match a job, or jobs could rightly push out the other tombstones.
	cfg.ProtectDeletions = [][]string{nil, {"b:"}, {"a:1", "b*2"}}[h.Index()%3]
	if c.plan.keepID {
		cfg.NodeID, cfg.KeepNodeID = 0, true
	}
	var err error
	if a.Gossip, err = gossip.New(cfg); err != nil {
		c.sim.Fatal(err)
	}
	return a
}

func (c *cluster) logf(format string, args ...any) {
	if c.err == nil {
		c.log = append(c.log, fmt.Sprintf("%9s  ", days(time.Since(c.began)))+fmt.Sprintf(format, args...))
	}
}

// fail records err, if it is the first error of the plan.
func (c *cluster) fail(i int, err error) {
	if c.err == nil && err != nil {
		c.err = fmt.Errorf("%w (n%d at %s)", err, i, days(time.Since(c.began)))
	}
}

func (c *cluster) up(i int) bool { return c.nodes[i].held != nil }

// next returns the first node at or after i, wrapping around, whose running state equals up. It returns -1 if there
// is none.
func (c *cluster) next(i int, up bool) int {
	for k := range c.nodes {
		if j := (i + k) % len(c.nodes); c.up(j) == up {
			return j
		}
	}
	return -1
}

// call calls a blocking method of node i with a timeout, and reports whether it succeeded.
func (c *cluster) call(i int, method func(*gossip.Gossip, context.Context) error) bool {
	ctx, cancel := context.WithTimeout(c.sim.Context(), settling)
	defer cancel()
	err := method(c.hosts.App(i).Gossip, ctx)
	if err != nil && !errors.Is(err, gossip.ErrStopped) { // observe reports why a node has stopped
		c.fail(i, fmt.Errorf("call: %w", err))
	}
	return err == nil
}

func (c *cluster) view(i int) view {
	v := view{}
	for _, prefix := range keepSets[0] {
		for key, info := range c.hosts.App(i).Infos(prefix) {
			if isChurn(key) || strings.HasPrefix(key, prefix+recoveredWord) {
				continue
			}
			if !slices.Contains(keys, key) {
				c.fail(i, fmt.Errorf("invented: %s was never written", key))
			}
			v[key] = entry{string(info.Value), info.Stamp}
		}
	}
	return v
}

// observe checks the entries of running node i against the oracle and returns them. If the node has stopped because
// of a duplicate ID, observe restarts it, as a supervisor would.
func (c *cluster) observe(i int) view {
	n, a := c.nodes[i], c.hosts.App(i)
	select {
	case <-a.ended:
		if !errors.Is(a.err, gossip.ErrDuplicateNodeID) || !c.plan.keepID {
			c.fail(i, fmt.Errorf("stopped: %w", a.err))
			return nil
		}
		c.logf("n%d stopped with a duplicate ID", i)
		c.crash(i)
		c.start(i)
	default:
	}
	v := c.view(i)
	var text []string
	for _, key := range slices.Sorted(maps.Keys(v)) {
		text = append(text, key+"="+v[key].value)
	}
	if now := strings.Join(text, " "); now != n.last {
		n.last = now
		c.logf("    n%d shows [%s]", i, now)
	}
	c.fail(i, c.check(v, n.held))
	c.checkChurn(i)
	return v
}

// run advances virtual time by d, and checks all running nodes at exponentially growing intervals.
func (c *cluster) run(d time.Duration) {
	for slice := ping; d >= 0 && c.err == nil; slice = min(2*slice, day) {
		c.sim.RunFor(min(slice, d))
		d -= slice
		for i := range c.nodes {
			if c.up(i) {
				c.observe(i)
			}
		}
	}
}

// persist records that every write that n holds under a KeepInfos prefix is now on its disk.
func (n *node) persist() {
	for w := range n.held {
		if n.disk.keeps(w.key) {
			n.disk.held[w] = true
		}
	}
}

func (c *cluster) waitStored(i int) {
	if n := c.nodes[i]; n.disk.keep != nil && c.call(i, (*gossip.Gossip).WaitStored) {
		n.persist()
	}
}

func (c *cluster) crash(i int) {
	if c.up(i) {
		c.logf("n%d crashes", i)
		c.hosts.Crash(i)
		c.nodes[i].held = nil
	}
}

func (c *cluster) stop(i int) {
	if !c.up(i) {
		return
	}
	n, v := c.nodes[i], c.observe(i)
	c.logf("n%d stops", i)
	c.fail(i, c.hosts.Stop(i))
	if c.hosts.App(i).err == nil {
		n.persist()
		n.disk.shown = []view{v, c.view(i)}
	}
	n.held = nil
}

// start starts node i if it is down, and checks the entries that it restores from disk before any peer can send it
// data.
func (c *cluster) start(i int) {
	if c.up(i) || c.err != nil {
		return
	}
	n := c.nodes[i]
	c.logf("n%d starts", i)
	c.hosts.Start(i)
	n.held = maps.Clone(n.disk.held)
	before := n.disk.shown
	n.disk.shown = nil
	c.call(i, (*gossip.Gossip).WaitRestored)
	after := c.observe(i)
	for _, key := range keys {
		same := func(v view) bool { return c.agree(key, v, after) }
		if before != nil && n.disk.keeps(key) && !slices.ContainsFunc(before, same) {
			c.fail(i, fmt.Errorf("restart: %s was %q before a clean stop, and is %q", key, before[0][key].value, after[key].value))
		}
	}
}

// do executes one step.
func (c *cluster) do(s step) {
	i, n := s.node, c.nodes[s.node]
	switch s.action {
	case doPut, doDelete, doPutAt, doImport, doDeleteAt:
		c.write(s)
	case doSessions, doJobs:
		c.churn(s)
	case doVisit:
		c.visit(s)
	case doCrash:
		c.crash(i)
	case doTear:
		c.tear(s)
	case doStop:
		c.stop(i)
	case doStart:
		if j := c.next(i, false); j >= 0 {
			c.start(j)
		}
	case doRestart:
		c.stop(i)
		c.start(i)
	case doBlackout:
		for j := range c.nodes {
			c.crash(j)
		}
	case doWipe:
		c.crash(i)
		c.logf("n%d loses its disk", i)
		n.disk = newDisk(n.disk.keep)
	case doDamage:
		c.crash(i)
		c.logf("n%d has %q damaged (mode %d)", i, n.disk.damage(s.pick), s.pick%3)
		c.forgetExtinction()
	case doBackup:
		c.logf("n%d has its disk copied", i)
		c.backups[i] = n.disk.clone()
	case doRestore:
		c.restore(s)
	case doPartition:
		cut := fault.Fault{Kind: fault.Partition, At: c.sim.Now(), For: min(s.span, 10*day), Nodes: []int{i}}
		if j := s.pick % len(c.nodes); j != i && len(c.nodes) > 2 {
			cut.Nodes = []int{min(i, j), max(i, j)}
		}
		c.logf("nodes %v are isolated for %s", cut.Nodes, days(cut.For))
		c.cuts = append(c.cuts, cut)
		c.sim.Faults(cut)
	case doJump:
		by := []time.Duration{5 * time.Second, ping, day / 2, 3 * day, 40 * day}[s.pick/2%5]
		c.skew += 2 * by // doubled, because a node that has corrected for the jump is off again when the clock jumps back
		by *= time.Duration(s.pick%2*2 - 1)
		c.logf("n%d has its clock off by %s for %s", i, days(by), days(s.span))
		c.jumpsEnd = max(c.jumpsEnd, c.sim.Now()+s.span)
		c.sim.Faults(fault.Fault{Kind: fault.Clock, At: c.sim.Now(), For: s.span, Nodes: []int{i}, Amount: by.Seconds()})
	case doWait:
		c.run(s.span)
	case doSettle:
		c.settle()
	}
}

// tear crashes a node partway through its writes to the Store. A running node crashes during shutdown, and a
// stopped node during startup.
func (c *cluster) tear(s step) {
	i, n := s.node, c.nodes[s.node]
	if c.up(i) {
		c.logf("n%d stops, and crashes at write %d to its Store", i, 1+s.pick%3)
		c.hosts.App(i).store.failAt = 1 + s.pick%3
		c.fail(i, c.hosts.Stop(i))
	} else {
		n.failAt = 1 + s.pick%8
		c.logf("n%d starts, and crashes at write %d to its Store", i, n.failAt)
		c.hosts.Start(i)
		c.sim.RunFor(3 * time.Second)
		c.hosts.Crash(i)
	}
	n.held, n.failAt, n.disk.shown = nil, 0, nil
}

// restore replaces a node's disk with a backup of it or, under KeepNodeID, with a copy of any disk.
func (c *cluster) restore(s step) {
	from := s.node
	if c.plan.keepID {
		from = s.pick % len(c.nodes)
	}
	source, what := c.backups[from], "backup"
	if source == nil {
		source, what = c.nodes[from].disk, "disk"
	}
	c.crash(s.node)
	c.logf("n%d gets a copy of the %s of n%d", s.node, what, from)
	c.nodes[s.node].disk = source.clone()
	c.forgetExtinction()
}

// forgetExtinction clears the extinct flag of all writes, because a restored or damaged disk may bring back
// superseded values.
func (c *cluster) forgetExtinction() {
	for _, w := range c.writes {
		w.extinct = false
	}
}

// newWrite returns the write that step s performs, or nil if the step is a no-op. It sets the timestamp only for
// versioned writes.
func (c *cluster) newWrite(s step) *write {
	w := &write{key: s.key, at: time.Now(), versioned: s.action != doPut && s.action != doDelete}
	if s.action == doPut || s.action == doPutAt {
		w.value, w.ttl = fmt.Sprint("v", len(c.writes)), s.ttl
	}
	if !w.versioned {
		return w
	}
	earlier := slices.DeleteFunc(slices.Clone(c.writes), func(x *write) bool { return x.key != s.key || x.deletes() })
	switch choice := s.pick % 8; {
	case len(earlier) > 0 && (s.action == doImport || choice < 3):
		x := earlier[max(len(earlier)-1-s.pick/8%3, 0)]
		w.lo = x.lo
		if s.action == doImport {
			w.value, w.ttl = x.value, x.ttl
		}
	case s.action == doImport:
		return nil
	case choice < 4:
		w.lo = time.Unix(1, 0) // a very old version, as used for default values
	case choice < 6:
		w.lo = w.at.Add(-s.span)
	case choice < 7:
		w.lo = w.at
	default:
		w.lo = w.at.Add(s.span)
	}
	w.hi = w.lo
	return w
}

// write executes a step that writes or deletes.
func (c *cluster) write(s step) {
	i := c.next(s.node, true)
	if i < 0 {
		return
	}
	before := c.observe(i)[s.key]
	g, w := c.hosts.App(i), c.newWrite(s)
	var err error
	switch {
	case w == nil:
		return
	case w.versioned && w.deletes():
		err = g.Delete(context.Background(), w.key, &gossip.WriteOptions{Version: w.lo, NoWait: true})
	case w.versioned:
		err = g.Put(context.Background(), w.key, []byte(w.value), &gossip.WriteOptions{Version: w.lo, TTL: w.ttl, NoWait: true})
	case w.deletes():
		err = g.Delete(context.Background(), w.key, &gossip.WriteOptions{NoWait: true})
	default:
		err = g.Put(context.Background(), w.key, []byte(w.value), &gossip.WriteOptions{TTL: w.ttl, Ephemeral: s.ephemeral, NoWait: true})
		w.lo = c.view(i)[w.key].stamp
		w.hi = w.lo
	}
	if errors.Is(err, gossip.ErrExpired) && c.mayHaveExpired(w) || errors.Is(err, gossip.ErrStopped) {
		return
	}
	if err != nil {
		c.fail(i, fmt.Errorf("call: %w", err))
	}
	c.record(w, before)
	c.logf("n%d: %v, versioned %t, stamp %s, TTL %s, WaitStored %t",
		i, w, w.versioned, days(w.lo.Sub(c.began)), days(w.ttl), s.stored)
	if !c.call(i, (*gossip.Gossip).Sync) {
		return
	}
	switch got := c.view(i)[w.key]; {
	case w.versioned:
	case got.value != w.value && time.Now().Equal(w.at):
		c.fail(i, fmt.Errorf("lost: the writer shows %q immediately after %v", got.value, w))
	case got.value == w.value && !w.deletes() && !got.stamp.Equal(w.lo):
		c.restamped = fmt.Errorf("stamp: the stamp of %v has changed by %v on its writer", w, got.stamp.Sub(w.lo))
		w.lo, w.hi = got.stamp, got.stamp
	}
	c.nodes[i].held[w] = true
	if s.stored {
		c.waitStored(i)
	}
}

// groups returns the sets of running nodes that can reach each other.
func (c *cluster) groups() [][]int {
	var groups [][]int
	for i := range c.nodes {
		if !c.up(i) {
			continue
		}
		k := slices.IndexFunc(groups, func(group []int) bool {
			return !slices.ContainsFunc(c.cuts, func(cut fault.Fault) bool {
				return cut.End() > c.sim.Now() && cut.Concerns(i) != cut.Concerns(group[0])
			})
		})
		if k < 0 {
			k, groups = len(groups), append(groups, nil)
		}
		groups[k] = append(groups[k], i)
	}
	return groups
}

// settle waits until connected nodes must have converged, and checks that they have.
func (c *cluster) settle() {
	// The wait starts over if a partition ends or a node restarts in the meantime.
	state := func() string {
		runs := 0
		for i := range c.nodes {
			runs += c.hosts.Host(i).Run()
		}
		return fmt.Sprint(c.groups(), runs)
	}
	for was, tries := "", 0; was != state(); tries++ {
		if tries > len(c.nodes)+len(c.cuts) {
			c.fail(0, errors.New("stopped: nodes keep stopping with a duplicate ID"))
			return
		}
		was = state()
		c.run(settling)
	}
	groups := c.groups()
	c.logf("groups %v have settled", groups)
	for _, group := range groups {
		c.converged(group)
	}
}

// converged checks that the nodes of a group have the same entries, and records that each of them now holds the
// writes that any of them held.
func (c *cluster) converged(group []int) {
	v, all := c.view(group[0]), writeSet{}
	for _, i := range group {
		other := c.view(i)
		c.checkJobsAgree(i, group[0])
		for _, key := range keys {
			if !c.agree(key, v, other) {
				c.fail(i, fmt.Errorf("diverged: %s is %q, but %q on n%d", key, other[key].value, v[key].value, group[0]))
			}
		}
		for w := range c.nodes[i].held {
			// An old deletion is not guaranteed to reach nodes that have no value to delete.
			if w.deletes() && time.Since(w.at) < day-c.slack() || !w.deletes() && w.value == v[w.key].value {
				all[w] = true
			}
		}
	}
	for _, i := range group {
		maps.Copy(c.nodes[i].held, all)
		c.fail(i, c.check(c.view(i), c.nodes[i].held))
		c.waitStored(i)
	}
	if len(group) < len(c.nodes) {
		return
	}
	// All nodes and their disks now agree, so every other value is extinct. The oracle no longer accepts an extinct
	// value as the explanation for a missing entry.
	for _, w := range c.writes {
		if !w.deletes() && w.value != v[w.key].value {
			w.extinct = true
			for _, n := range c.nodes {
				delete(n.held, w)
				delete(n.disk.held, w)
			}
		}
	}
}
