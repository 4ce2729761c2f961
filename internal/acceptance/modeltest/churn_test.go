package modeltest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// Churn consists of many short-lived keys, each of which is used once. Sessions are ephemeral entries, and jobs are
// permanent entries. Both are deleted right away. Their tombstones far exceed the budgets of the nodes, and the oracle
// grants the other keys no exception for that.

// Half of the prefixes are persisted, and share their first word with the other keys.
var (
	sessionPrefixes = []string{"a:session:", "session:"}
	jobPrefixes     = []string{"a:job:", "job:"}
)

// isChurn reports whether key is that of a session or a job.
func isChurn(key string) bool {
	return strings.Contains(key, "session:") || strings.Contains(key, "job:")
}

// addChurn gives two of three plans churn, small budgets that differ between nodes, and ephemeral writes of the other keys.
// It has a random source of its own, so that it does not change the remaining steps of a seed.
func (p *plan) addChurn() {
	r := rand.New(rand.NewPCG(p.seed, 1))
	p.budgets = make([]int, len(p.keeps))
	if r.IntN(3) == 0 {
		return
	}
	for i := range p.budgets {
		p.budgets[i] = oneOf(r, 30, 30, 50, 100, 0)
	}
	actions := oneOf(r, []action{doSessions, doVisit}, []action{doJobs}, []action{doSessions, doVisit, doJobs, doJobs})
	var steps []step
	for _, s := range p.steps {
		steps = append(steps, s)
		// Churn is most dangerous right after a deletion.
		if s.action == doDelete && r.IntN(2) == 0 || r.IntN(10) == 0 {
			steps = append(steps, step{
				action: oneOf(r, actions...), node: r.IntN(len(p.keeps)), key: s.key, pick: r.IntN(1 << 30),
				ttl: oneOf(r, 30*time.Second, ping, day/2, 2*day), pause: oneOf(r, 0, 3*time.Millisecond, time.Second, ping),
			})
		}
	}
	p.steps = steps
}

// churn executes a step that writes and deletes sessions or jobs.
func (c *cluster) churn(s step) {
	i := c.next(s.node, true)
	if i < 0 {
		return
	}
	prefix, opts := jobPrefixes[s.pick%2], &gossip.WriteOptions{NoWait: true}
	if s.action == doSessions {
		// The TTL is at most a day, because a longer-lived entry leaves a tombstone that counts like that of a job.
		prefix, opts.Ephemeral, opts.TTL = sessionPrefixes[s.pick%2], true, min(s.ttl, day/2)
	}
	c.hasJobs = c.hasJobs || s.action == doJobs
	g, batch := c.hosts.App(i), make([]string, 10+s.pick/2%60)
	c.logf("n%d writes and deletes %d keys under %s, TTL %s", i, len(batch), prefix, days(opts.TTL))
	var errs []error
	for j := range batch {
		c.churned++
		batch[j] = fmt.Sprint(prefix, c.churned)
		errs = append(errs, g.Put(context.Background(), batch[j], nil, opts))
		if opts.Ephemeral {
			c.sessionEnds[batch[j]] = time.Now().Add(opts.TTL)
		}
	}
	c.sim.RunFor([]time.Duration{0, 2 * time.Second}[s.pick/128%2]) // long enough to spread and be persisted
	for _, key := range batch {
		errs = append(errs, g.Delete(context.Background(), key, opts))
	}
	if err := errors.Join(errs...); err != nil && !errors.Is(err, gossip.ErrStopped) {
		c.fail(i, fmt.Errorf("call: %w", err))
	}
}

// visit writes one of the modeled keys as an ephemeral entry, and deletes it.
func (c *cluster) visit(s step) {
	if s.node = c.next(s.node, true); s.node < 0 {
		return
	}
	n := len(c.writes)
	s.action, s.ephemeral = doPut, true
	c.write(s)
	if len(c.writes) == n {
		return
	}
	s.action, s.stored = doDelete, s.pick%2 == 0
	c.write(s)
	if len(c.writes) == n+2 {
		c.writes[n+1].ends = c.writes[n]
	}
}

// churnKeys returns the sorted keys with the given prefixes that node i shows.
func (c *cluster) churnKeys(i int, prefixes []string) (all []string) {
	for _, prefix := range prefixes {
		all = append(all, slices.Sorted(maps.Keys(maps.Collect(c.hosts.App(i).Infos(prefix))))...)
	}
	return all
}

// checkChurn checks that node i shows no session after the end of its TTL, and that only jobs have made it evict tombstones.
func (c *cluster) checkChurn(i int) {
	for _, key := range c.churnKeys(i, sessionPrefixes) {
		if late := time.Since(c.sessionEnds[key]); c.skew == 0 && late > tolerance {
			c.fail(i, fmt.Errorf("expired: %s is shown %v after its expiry", key, late))
		}
	}
	if n := c.hosts.App(i).Stats().TombstonesEvicted; n > 0 && !c.hasJobs {
		c.fail(i, fmt.Errorf("evicted: sessions have caused %d evictions", n))
	}
}

// checkJobsAgree checks that nodes i and j show the same jobs. A job may have returned, but then it must have on all nodes.
func (c *cluster) checkJobsAgree(i, j int) {
	if a, b := c.churnKeys(i, jobPrefixes), c.churnKeys(j, jobPrefixes); !slices.Equal(a, b) {
		c.fail(i, fmt.Errorf("diverged: the node shows %d jobs, and n%d shows %d", len(a), j, len(b)))
	}
}
