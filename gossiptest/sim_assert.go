package gossiptest

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// checkInterval is the interval at which a condition is checked if nothing happens, since it may
// depend on time alone.
const checkInterval = 10 * time.Millisecond

// Eventually returns as soon as f returns nil. It calls f at once, then at the end of each instant
// at which something happens on the network or at a Host, and at least every 10 ms of the run's
// time. It does not notice timers of package time. If f still fails after within, Eventually
// reports a failure with the last error, and returns.
func (s *Sim) Eventually(within time.Duration, what string, f func() error) {
	err := s.await(within, f)
	if err != nil {
		s.recordFailure(what, fmt.Sprintf("%s: not within %v: %v", what, within, err))
	}
}

// await calls f until it returns nil, and returns its last error.
func (s *Sim) await(within time.Duration, f func() error) error {
	begin := s.Now()
	for {
		err := f()
		left := within - (s.Now() - begin)
		if err == nil || left <= 0 {
			return err
		}
		s.world.Change(min(checkInterval, left))
	}
}

// Always checks f whenever Eventually would, from now until the function passed to [Run] returns.
// The first error of f is a failure and ends the run, since later failures would only confuse. f is
// called on a goroutine of its own, while everything else waits. It must not change anything.
func (s *Sim) Always(what string, f func() error) {
	s.At(s.Now(), func() {
		for s.ctx.Err() == nil {
			if err := f(); err != nil {
				s.recordFailure(what, fmt.Sprintf("%s: %v", what, err))
				s.abort()
			}
			s.world.Watch(checkInterval)
		}
	})
}

// Never is Always for a condition that must not hold. f reports whether it holds, and what to show
// in that case.
func (s *Sim) Never(what string, f func() (holds bool, seen any)) {
	s.Always("never "+what, func() error {
		if holds, seen := f(); holds {
			return fmt.Errorf("it is so: %v", seen)
		}
		return nil
	})
}

// Quiet waits until all scheduled faults have ended.
func (s *Sim) Quiet() {
	s.mu.Lock()
	end := s.schedule.End()
	s.mu.Unlock()
	if d := end - s.Now(); d > 0 {
		s.RunFor(d)
	}
}

// Converged waits until all running hosts have the same view, and reports a failure if that takes
// longer than within, measured from the end of all faults. view extracts the view of a host from
// its application. cmp.Equal compares the views, with opts or, if there are none, with
// [InfoOptions]. A cluster without a running host has not converged.
//
// Hosts that all show nothing agree, too. So look at what one of them shows after Converged.
//
// The failure shows which hosts agree, how the others differ, when they parted, and which frames they
// received around that time. To find this out, [Run] repeats the run and calls view all the time. So view may
// use the Sim and its Context, but no channel, timer or other context that the test has created before.
func (c *Cluster[A]) Converged(within time.Duration, view func(app A) any, opts ...cmp.Option) {
	c.ConvergedFor(0, within, view, opts...)
}

// ConvergedFor is Converged for agreement that lasts: the hosts have to agree all the time for
// lasting, and to begin with that no later than within after the end of all faults.
func (c *Cluster[A]) ConvergedFor(lasting, within time.Duration, view func(app A) any, opts ...cmp.Option) {
	if len(opts) == 0 {
		opts = []cmp.Option{InfoOptions()}
	}
	s := c.sim
	s.Quiet()
	check := func() error { return c.checkAgreement(view, opts) }
	begin := s.Now()
	for {
		err := s.await(within-(s.Now()-begin), check)
		for since := s.Now(); err == nil && s.Now()-since < lasting; err = check() {
			s.world.Change(min(checkInterval, lasting-(s.Now()-since)))
		}
		if err == nil {
			return
		}
		if s.Now()-begin >= within {
			break
		}
	}
	s.mu.Lock()
	if s.agreement == nil {
		s.agreement = &agreement{s, c.first, func(other any) bool {
			same, ok := other.(*Cluster[A])
			return ok && same.checkAgreement(view, opts) == nil
		}}
	}
	s.mu.Unlock()
	what := "not converged"
	if lasting > 0 {
		what = fmt.Sprintf("not converged for %v", lasting)
	}
	s.recordFailure("not converged",
		c.report(fmt.Sprintf("%s within %v", what, s.Now()-begin), c.groups(view, opts), opts))
}

// checkAgreement returns an error if the running hosts have different views, or if none is running. Since it
// may be called thousands of times, it stops at the first difference, and uses cmp only if
// reflect.DeepEqual finds one.
func (c *Cluster[A]) checkAgreement(view func(A) any, opts []cmp.Option) error {
	var first any
	some := false
	for i := range c.slots {
		if !c.Up(i) {
			continue
		}
		v := view(c.App(i))
		if !some {
			first, some = v, true
		} else if !reflect.DeepEqual(first, v) && !cmp.Equal(first, v, opts...) {
			return errors.New("hosts differ")
		}
	}
	if !some {
		return errNoHosts
	}
	_ = cmp.Equal(first, first, opts...) // panics if options are missing, which must not depend on the views
	return nil
}

var errNoHosts = errors.New("no host runs")

// group is a set of hosts with the same view.
type group struct {
	hosts []int
	view  any
}

// groups returns the groups of running hosts, the largest first.
func (c *Cluster[A]) groups(view func(A) any, opts []cmp.Option) []group {
	var groups []group
next:
	for i := range c.slots {
		if !c.Up(i) {
			continue
		}
		v := view(c.App(i))
		for k := range groups {
			if cmp.Equal(groups[k].view, v, opts...) {
				groups[k].hosts = append(groups[k].hosts, c.first+i)
				continue next
			}
		}
		groups = append(groups, group{[]int{c.first + i}, v})
	}
	slices.SortStableFunc(groups, func(a, b group) int { return len(b.hosts) - len(a.hosts) })
	return groups
}

// report describes the differences, after a headline.
func (c *Cluster[A]) report(what string, groups []group, opts []cmp.Option) string {
	if len(groups) == 0 {
		return fmt.Sprintf("%s: %v", what, errNoHosts)
	}
	var b strings.Builder
	total := 0
	for _, g := range groups {
		total += len(g.hosts)
	}
	fmt.Fprintf(&b, "%s: %d different states on %d hosts\n", what, len(groups), total)
	fmt.Fprintf(&b, "  %s agree\n", names(groups[0].hosts))
	lastAgreed, known := c.sim.lastAgreement(c.first)
	for _, g := range groups[1:] {
		first := simhost.Name(g.hosts[0])
		fmt.Fprintf(&b, "  %s: - is what they show, + is %s\n", names(g.hosts), first)
		diff := strings.ReplaceAll(cmp.Diff(groups[0].view, g.view, opts...), "\u00a0", " ")
		b.WriteString(indent(strings.TrimRight(diff, "\n"), "      "))
		if !known {
			b.WriteString(c.sim.framesText(g.hosts[0], c.sim.Now()))
		}
	}
	if known {
		fmt.Fprintf(&b, "  all hosts last agreed at %v\n", lastAgreed)
		for _, g := range groups {
			b.WriteString(c.sim.framesText(g.hosts[0], lastAgreed))
		}
	}
	for _, g := range groups[1:] {
		if len(g.hosts) == len(groups[len(groups)-1].hosts) {
			b.WriteString(waitsText(g.hosts))
		}
	}
	return b.String()
}

// framesText lists frames to a host: the last ones until an instant, and the next ones.
func (s *Sim) framesText(host int, until time.Duration) string {
	before, after, n, aside := s.deliveries(host, until)
	if until < s.Now() {
		aside = " until then" + aside
	}
	if len(after) > 0 {
		aside += fmt.Sprintf(", and the next %d", len(after))
	}
	text := fmt.Sprintf("    the last %d of %d frames to %s%s:\n", len(before), n, simhost.Name(host), aside)
	for _, line := range slices.Concat(before, after) {
		text += "      " + line + "\n"
	}
	return text
}

func names(hosts []int) string {
	list := make([]string, len(hosts))
	for i, h := range hosts {
		list[i] = simhost.Name(h)
	}
	return strings.Join(list, " ")
}

func indent(text, by string) string {
	var b strings.Builder
	for line := range strings.Lines(text + "\n") {
		b.WriteString(by + line)
	}
	return b.String()
}

// Usage is the amount of data sent by hosts.
type Usage struct {
	Frames uint64 // number of frames
	Bytes  uint64 // total size of these frames
}

// Usage returns what the i-th host of the Sim has sent so far in all its runs, or for -1 what all
// hosts have sent.
func (s *Sim) Usage(i int) (u Usage) {
	s.world.Locked(func() {
		for host, sent := range s.history.usage {
			if i < 0 || i == host {
				u.Frames += sent.Frames
				u.Bytes += sent.Bytes
			}
		}
	})
	return u
}

// Budget reports a failure if all hosts together send more than most while f runs. A zero field of
// most means no limit.
func (s *Sim) Budget(what string, most Usage, f func()) {
	before := s.Usage(-1)
	f()
	after := s.Usage(-1)
	frames, bytes := after.Frames-before.Frames, after.Bytes-before.Bytes
	if most.Frames > 0 && frames > most.Frames || most.Bytes > 0 && bytes > most.Bytes {
		s.Errorf("%s: %d frames with %d bytes were sent, want at most %d and %d", what, frames, bytes, most.Frames, most.Bytes)
	}
}

// agreement is what a failed Converged has wanted.
type agreement struct {
	sim   *Sim // the Sim of the run, which holds may use
	first int  // first host of the cluster

	// holds reports whether the hosts of a Cluster agree. The Cluster is that of another run of the
	// same test.
	holds func(cluster any) bool
}

// findParting repeats a run in which hosts do not agree, and checks all the time whether they do.
// So it learns when they parted, and can show the frames of that time. It returns o if the run does
// not fail in the same way: checking may change what a view returns.
func (r *runner) findDivergence(a attempt, o outcome) outcome {
	if o.agreement == nil || !r.settings.shrink {
		return o
	}
	a.follow = o.agreement
	if followed := r.run(a); followed.failedLike(o) {
		o.failures = followed.failures
	}
	return o
}

// followAgreement begins to record when the hosts of a cluster agree, if that is wanted.
func (s *Sim) followAgreement(first int, cluster any) {
	if s.follow == nil || s.follow.first != first {
		return
	}
	s.agreed = -1
	s.At(s.Now(), func() {
		for s.ctx.Err() == nil {
			if s.follow.holds(cluster) {
				s.mu.Lock()
				s.agreed = s.Now()
				s.mu.Unlock()
			}
			s.world.Watch(checkInterval)
		}
	})
}

// parting returns when the hosts of the cluster last agreed, and false if that is unknown.
func (s *Sim) lastAgreement(first int) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.agreed, s.follow != nil && s.follow.first == first && s.agreed >= 0
}
