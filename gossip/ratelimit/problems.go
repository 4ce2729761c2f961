package ratelimit

import (
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// This file tells the operator, in the node's log and on its status page, when a cap costs accuracy.

// promptInterval is the longest interval between reports for which the documented bounds on bursts hold.
const promptInterval = time.Second

// reportLimits says why a report omits tenants.
const reportLimits = "a report is limited by Limits.Value, to a part of Limits.Bytes and Limits.WriterBytes, to 512 KiB, " +
	"and to its share of 700 kB/s"

// The causes of inaccuracy.
var (
	errEvicted     = fmt.Errorf("more than %d tenants have the default limit and have not refilled, so the newest lose their buckets", maxTenants)
	errOmitted     = errors.New("tenants wait for a later report, because " + reportLimits)
	errSlow        = fmt.Errorf("reports are more than %v apart, to stay within %d kB/s", promptInterval, maxBudget/1000)
	errInterrupted = errors.New("the node stops before it could copy the buckets, and another member has copied its incomplete ones")
)

// overlapAdvice says how to keep the buckets in a deploy.
const overlapAdvice = "In a deploy, keep an old node running until its successor has copied the buckets. " +
	"Tenants may use their limits again on this node."

// warn reports that tenants may get more or less than their limits.
func (l *Limiter) warn(cause error, advice string) {
	hook.Of(l.g).Report(hook.Problem{Text: "a rate limiter is inaccurate", Subject: l.name, Cause: cause, Advice: advice})
}

// warnOfFailedCopy reports that the limiter has given up on the buckets of a member, unless it is stopping anyway.
func (l *Limiter) warnOfFailedCopy(err error) {
	if l.copying.Err() == nil && !errors.Is(err, gossip.ErrStopped) {
		l.warn(fmt.Errorf("copy the buckets of a member: %w", err), "Check that calls between the members work. "+overlapAdvice)
	}
}

// warnOfLostBuckets reports that a member has stopped with buckets that no other member has, unless the limiter is stopping too.
func (l *Limiter) warnOfLostBuckets(id gossip.NodeID) {
	if l.copying.Err() == nil {
		member := gossip.Peer{NodeID: id, Name: l.g.NodeName(id)}
		l.warn(fmt.Errorf("%v stopped before its buckets were copied", member), overlapAdvice)
	}
}

// reportProblems reports the most serious cause of inaccuracy since its last call. The caller must hold l.mu.
func (l *Limiter) reportProblems() {
	const spread = "Route each tenant to one node, or use fewer tenant names."
	switch err := l.stats.Err; {
	case l.table.evicted > l.reported.Evicted:
		l.warn(errEvicted, "Look for a client that invents names. Otherwise shorten the period, or divide the tenants among several limiters.")
	case err != nil && l.hasFetched && !errors.Is(err, gossip.ErrStopped): // a node that is starting cannot write yet
		l.warn(err, "Raise the limit that the cause names. Until then, this node admits only its equal share of each limit.")
	case l.stats.Omitted > l.reported.Omitted:
		l.warn(errOmitted, "Raise the limits on bytes if they are low. "+spread)
	case l.rules.interval > promptInterval && l.budget() == maxBudget:
		l.warn(errSlow, spread)
	}
	l.reported.Evicted, l.reported.Omitted = l.table.evicted, l.stats.Omitted
}
