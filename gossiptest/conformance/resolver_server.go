package conformance

import (
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// tryResolverDeadConnection freezes the connections to the source, and then changes it. It only gives advice, because the
// contract sets no time limit: a long poll may last for minutes.
func tryResolverDeadConnection(ctx context.Context, tr *resolverTrial) {
	var w *watch
	tr.under(freshRule, func() { w = tr.subscribe(ctx) })
	follow := func() { tr.under(freshRule, func() { tr.follow(ctx, w, 1, "after a change") }) }
	tr.needProxy(follow, hasConnection(), "Changing", risk{
		what: "a connection to the source that dies silently",
		harm: "a resolver that keeps using it finds no new seeds until the node restarts",
	})
	tr.servers.freeze()
	defer tr.servers.cut()
	var reports int64
	if w != nil {
		reports = w.reports.Load()
	}
	var want []transport.Addr
	rescue := time.AfterFunc(tr.recovery(), tr.servers.cut) // the change runs on the goroutine that would report its hang
	tr.onTest(ctx, func() { want = tr.change() })
	if !rescue.Stop() {
		tr.cite(directRule)
		tr.fatalf("the function from Changing has blocked for %v while the connections through conformance.Proxy were frozen", tr.recovery())
	}
	isNew := sameAddrs(want, tr.current) != nil

	var rule string
	err := tr.outlastDeadConnections(ctx, max(replacementTime, tr.harness.Lag), func() error {
		rule = freshRule
		got, err := lookUp(ctx, tr.r, promptly)
		if err != nil {
			return err
		}
		if err := sameAddrs(got, want); err != nil {
			return err
		}
		rule = reportRule
		if w != nil && isNew && w.reports.Load() == reports && w.failure.Load() == nil {
			return errors.New("Watch has neither reported a change nor failed")
		}
		return nil
	})
	if err != nil {
		tr.advise(err.Error()+"; ping the source, or limit how long a request may be silent", rule)
	}
}

// listRegistryRisks lists the mistakes that lie in the data of a registry, which the suite cannot see.
func (tr *resolverTrial) listRegistryRisks() {
	readiness := risk{
		what:   "whether instances that are not ready or not healthy are listed, if the source has health checks",
		harm:   "a node is ready only once it has found its peers, so a cluster that lists only ready ones cannot start",
		remedy: "let some of the instances in Want fail their health checks",
	}
	if !hasConnection() {
		tr.maybeNotChecked(readiness.what + "; " + readiness.remedy)
		return
	}
	tr.atRisk(readiness)
	tr.atRisk(risk{
		what:   "whether a node registers itself again after losing its lease, if the source is a registry",
		harm:   "after a long outage the registry is empty, and new nodes cannot find the cluster",
		remedy: "in a test of your own, revoke the lease or wipe the registry, and wait for the address to return",
	})
}
