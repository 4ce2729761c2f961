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

// mayAwaitHeartbeat reports whether the advert of the latest write of o may wait for the next heartbeat on l. A
// descriptor has an hour left. A sentinel has only seconds, so it waits only on watched links, and only if the node
// has other links too.
func (t *trees) mayAwaitHeartbeat(l *link, o *origin) bool {
	return o.refresh == descriptorRefresh && l.quiet.interval() != 0 ||
		o.refresh == sentinelRefresh && t.isWatched(l) && t.overlay.Degree() > 2
}
