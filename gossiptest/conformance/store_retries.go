package conformance

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/race"
)

// throughBriefOutages ends an outage within each kind of call, in each mode of failure.
func (tr *storeTrial) throughBriefOutages(ctx context.Context) {
	if isShort() || race.Enabled {
		tr.notChecked(retriesLeftOut)
		return
	}
	calls := []briefCall{
		{what: "a Put", rule: seesPutRule, value: testFrame(1, 3000)},
		{what: "a Get", rule: keepsRule, isRead: true},
		{what: "a Delete", rule: deletedRule},
		{what: "a Put of a large value", rule: seesPutRule, value: largeValue(0)},
	}
	hasRetried, hasTime := false, tr.budget(5*time.Second)
	for _, c := range calls {
		for mode := range failureModes {
			if !hasTime() {
				tr.notChecked("some retries within a call, because time ran out; give the store from Flaky short timeouts")
				return
			}
			hasRetried = tr.throughBriefOutage(ctx, c, mode) || hasRetried
		}
	}
	if !hasRetried {
		tr.maybeNotChecked(noRetrySeen)
	}
}

// A briefCall is a call during which an outage ends.
type briefCall struct {
	what, rule string
	isRead     bool
	value      []byte // the value to write unless isRead is set; nil deletes the key
}

// throughBriefOutage reports whether a retry has succeeded.
func (tr *storeTrial) throughBriefOutage(ctx context.Context, c briefCall, mode int) bool {
	var dir string
	tr.onTest(ctx, func() { dir = tr.newDir() })
	tr.must(tr.dirErr)
	b := briefOutage{tr: &tr.trial}
	tr.onTest(ctx, func() { tr.s.Store, b.setFailing = tr.harness.Flaky(tr.t, dir) })
	l := ledger{}
	tr.insist(ctx, l, afterEarlierOutage, "key", testFrame(0, 2000))
	tr.insist(ctx, l, afterEarlierOutage, "kept", testFrame(0, 2000))
	if c.isRead && tr.harness.Reopen != nil {
		tr.reopen(ctx) // empties a cache
	}
	tr.onTest(ctx, func() {
		for range mode { // skips the earlier modes
			b.setFailing(true)
			b.setFailing(false)
		}
	})
	tr.insist(ctx, l, "after an outage", "later", []byte("value"))

	// The call before the outage has its own key, or it would hide a retry that does nothing.
	key, next := "kept", "key"
	if c.isRead {
		key, next = next, key // as in the other outages, because a harness may make only that key unreadable
	}
	b.call = func(ctx context.Context) (wrong, failed error) {
		defer func() { key = next }()
		if c.isRead {
			return l.read(ctx, tr.s, key)
		}
		return nil, l.write(ctx, tr.s, key, c.value)
	}
	result := b.run(ctx)
	if result.wrong == nil {
		result.wrong, _ = tr.readSettled(ctx, tr.s, l, key) // the other outages check that the store recovers
	}
	if result.wrong == nil && result.endedWithin && tr.restart(ctx, 0) != "" {
		result.wrong, _ = tr.readSettled(ctx, tr.s, l, key)
	}
	return tr.judgeRetry(c.rule, c.what, result)
}
