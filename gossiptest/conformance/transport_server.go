package conformance

import (
	"context"
	"errors"
	"time"
)

// tryTransportDeadConnection freezes the connections to the broker, as a NAT does that has lost its state.
func tryTransportDeadConnection(ctx context.Context, tr *transportTrial) {
	if tr.listens() && tr.servers.count() == 0 {
		tr.doesNotApply("the transport has a listener instead of a broker; see over-time")
	}
	s, peer := tr.serve(ctx, 1), tr.ts[1].Addr()
	connect := func() { tr.under(dialRule, func() { closeAll(s.mustConnect(ctx, "at first", 0, peer)) }) }
	connect()
	tr.needProxy(connect, hasConnection(), "New", risk{
		what: "a connection to the broker that dies silently",
		harm: "without pings, the node stays cut off until it restarts",
	})
	hint := "ping the broker, because a proxy answers TCP keepalives"
	if tr.usesMsgtransport() {
		hint = "msgtransport calls Connect again when a connection is silent, so let each Connect open a new connection, " +
			"and subscribe such that the dead connection takes no share of the inbox's messages"
	}
	tr.servers.freeze()
	defer tr.servers.cut()
	limit := replacementTime + tr.patience() - minPatience // a longer Timeout allows for a slower machine
	tr.must(tr.outlastDeadConnections(ctx, limit, func() error {
		if !s.works(ctx, peer, promptly) {
			return errors.New("no new link has worked; " + hint)
		}
		return nil
	}))
}

// loseBrokerResponses resets single connections to a broker that stays up, each time instead of delivering what the broker has
// sent on it. That loses a message, or the confirmation of one, which a client may then publish again.
func (tr *transportTrial) loseBrokerResponses(ctx context.Context) {
	if soakTime(tr.harness.Soak) == 0 {
		tr.notChecked("a connection that breaks after the broker has acted; run without -short, and leave Soak at its default")
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	o := &outageTrial{transportTrial: tr, acceptor: tr.serve(ctx, 0, 1)}
	for nth, hasTime := 1, tr.budget(15*time.Second); nth <= 12 && hasTime(); nth++ {
		l := o.track(ctx, "a busy link", func() {}, func(int64) { sleep(ctx, 2*time.Millisecond) })
		sleep(ctx, tick)
		trap := tr.servers.loseResponse(nth)
		await(trap.caught, time.Second)
		trap.disarm()
		l.expect(10)
		o.awaitSettled(ctx, promptly, []*trackedLink{l}, []*trackedLink{l}) // the outages of Flaky judge a link that stays silent
		o.closeLinks(l.dialed, l.accepted)
	}
}

// listBrokerRisks lists what the suite cannot do to a transport that has no listener.
func (tr *transportTrial) listBrokerRisks() {
	if tr.listens() || tr.harness.Flaky == nil && !hasConnection() {
		return
	}
	if tr.harness.Flaky == nil {
		tr.atRisk(outageRisk("an outage of the broker", "set the harness's Flaky to restart the broker"))
	}
	if !tr.usesMsgtransport() { // that package retransmits, whatever its adapter does
		tr.atRisk(risk{
			what:   "a message that the broker drops while the connection stays open, which the suite cannot cause",
			harm:   "a link that does not notice the gap loses frames, and its nodes miss entries or blame each other",
			remedy: "use package msgtransport, or number the messages and drop one in a test of your own",
		})
	}
}

// usesMsgtransport reports whether the transports are built on package msgtransport, so that the plugin is only an adapter.
func (tr *transportTrial) usesMsgtransport() bool { return tr.isIn("/transport/msgtransport.") }
