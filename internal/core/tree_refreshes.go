package core

import "github.com/grapevine-go/grapevine/internal/syskeys"

// A refreshKind identifies the writes that an idle cluster makes only to extend a TTL. They are pushed as usual. Their
// adverts, which would take several times as many packets, wait for the heartbeats of quiet links. This is rule Q6.
type refreshKind uint8

const (
	noRefresh refreshKind = iota
	descriptorRefresh
	sentinelRefresh
)

// noteRefresh records the kind of rec, which replaces the record old with the same value.
func (c *Core) noteRefresh(rec, old *Record) {
	if !syskeys.IsReserved(rec.Key()) || old.Incarnation != rec.Incarnation {
		return
	}
	switch o := c.trees.lookup(rec.Node, rec.Incarnation); {
	case o == nil:
	case rec.Key() == syskeys.Sentinel:
		o.refresh = sentinelRefresh
	case rec.Key() == syskeys.Descriptor(rec.Node) && !c.suspicions.suspected(old) &&
		c.now.Mono-old.Born >= minDescriptorPeriod-c.cfg.Timers.Ping: // an earlier one may refute a suspicion
		o.refresh = descriptorRefresh
	}
}

// mayAwaitHeartbeat reports whether the advert of the latest write of o may wait for the next heartbeat on l.
func (t *trees) mayAwaitHeartbeat(l *link, o *origin) bool {
	switch o.refresh {
	case descriptorRefresh:
		// The previous descriptor has an hour left, so the advert can wait on any quiet link.
		return l.quiet.interval() != 0
	case sentinelRefresh:
		// The previous sentinel has only seconds left. The advert waits only on the two watched links,
		// whose heartbeats are frequent, and only if the node has other links too.
		return t.isWatched(l) && t.overlay.Degree() > 2
	}
	return false
}
