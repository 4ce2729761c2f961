package conformance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"testing"
	"time"
)

const (
	overTimeCase = "over-time"
	defaultSoak  = 33 * time.Second // default of the harnesses' Soak

	// tick is the unit in which the suites count time against a plugin. A ticker drops ticks while the process gets no
	// CPU time, so such limits stretch on a loaded machine.
	tick = 20 * time.Millisecond

	// promptly is the limit for a call that must not wait for a peer. Implementations that do wait usually give up
	// after five seconds, as does a node that dials.
	promptly = 3 * time.Second

	// slowAllowance extends the default Timeout while calls keep returning. On a busy machine, the race detector can stretch a
	// case of a few seconds to minutes.
	slowAllowance = 4 * time.Minute
)

// outOfTime is the reason why a workload has ended early; see trial.budget.
const outOfTime = "time ran out; run on an idle machine, or without -race"

// isShort reports whether go test was given -short. A case can also run in a program that is not a test.
func isShort() bool { return flag.Lookup("test.short") != nil && flag.Parsed() && testing.Short() }

// scaled returns the size of a workload: full normally, or short with go test -short.
func scaled(full, short int) int {
	if isShort() {
		return short
	}
	return full
}

// soakTime returns the time for which a harness's Soak stands, which is zero if the long cases are left out.
func soakTime(soak time.Duration) time.Duration {
	if soak < 0 || isShort() {
		return 0
	}
	return cmp.Or(soak, defaultSoak)
}

// soaking returns the argument of runSuite for a suite whose named cases last for the harness's Soak.
func soaking(soak time.Duration, names ...string) map[string]time.Duration {
	soaks := make(map[string]time.Duration)
	for _, name := range names {
		soaks[name] = soakTime(soak)
	}
	return soaks
}

// plan sets the time limits of the named case, given the harness's Soak. It returns why the case is left out, or "".
func (tr *trial) plan(name string, soak time.Duration) (skipped string) {
	tr.stall = defaultStall
	switch name {
	case "outage", listManyCase:
		tr.work = 2 * time.Minute
	case "history", "list-prefixes", redialCase, "context-ends", "interrupted", "blocked", "crash-during-put", "recovers",
		"watch-reports", "watch-again", "cut-off", "many-changes", separateCase:
		tr.work = time.Minute
	case deadConnectionCase:
		tr.work, tr.extra = time.Minute, replacementTime
	case lostConnectionCase:
		tr.work = time.Minute
		tr.stall += defaultTimeout / 2 // no call returns while a link waits to resume; see recovery
	case "sizes", "parallel-links", "failed-dials", "strangers", "churn", "volume", "node",
		"many-lookups", "torn-write", "first-lookup", overTimeCase:
		tr.work = 10 * time.Second
	}
	switch name {
	case overTimeCase:
		tr.extra = cmp.Or(soak, defaultSoak)
		fallthrough
	case "churn", "volume", redialCase, "history", "many-lookups", "many-changes", deadConnectionCase:
		if soak < 0 {
			return "the long cases are left out; set a Soak that is not negative"
		}
		if isShort() {
			return "the long cases find leaks and faults that need time or many calls; run without -short"
		}
	}
	return ""
}

// patience returns how long a case waits for something that a correct plugin does eventually.
func (tr *trial) patience() time.Duration { return max(tr.timeout/6, minPatience) }

const minPatience = 10 * time.Second

// recovery returns how long a case repeats a call after a failure. A node never gives up, and the client in a plugin may
// back off, so this is as much of the case's time as still lets the case report the last error instead of a hang.
func (tr *trial) recovery() time.Duration { return max(tr.timeout/2, tr.patience()) }

// budget returns a function that reports whether a workload may continue. Workloads are limited by time as well as by
// count, so that a slow plugin gets a smaller one instead of failing. The case needs time for them; see plan.
func (tr *trial) budget(d time.Duration) (hasTime func() bool) {
	end := time.Now().Add(d)
	return func() bool { return time.Now().Before(end) }
}

// sleep waits for d or until ctx is done, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// await receives from c, or gives up after limit, which it counts in ticks.
func await[T any](c <-chan T, limit time.Duration) (value T, ok bool) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for ; limit > 0; limit -= tick {
		select {
		case value = <-c:
			return value, true
		case <-ticker.C:
		}
	}
	return value, false
}

// within returns the result of f, or an error about what if that takes longer than limit.
func within(limit time.Duration, what string, f func() error) error {
	if err, ok := await(background(f), limit); ok {
		return err
	}
	return fmt.Errorf("%s has not finished after %v", what, limit)
}

// retry calls f until it succeeds or limit has passed, and returns the last result. On a loaded machine, the
// time that f takes must not use up the limit, so retry counts at most half of the limit for each call.
func (tr *trial) retry(ctx context.Context, limit time.Duration, f func() error) error {
	most := limit / 2
	for pause := time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		begin := time.Now()
		err := f()
		tr.progress.note()
		limit -= pause + min(time.Since(begin), most)
		if err == nil || limit < 0 || !sleep(ctx, pause) {
			return err
		}
	}
}
