package conformance

import (
	"context"
	"errors"
)

// tryTransportDeadConnection freezes the connections to the broker, as a NAT does that has lost its state.
func tryTransportDeadConnection(ctx context.Context, tr *transportTrial) {
	if tr.listens() && tr.servers.count() == 0 {
		tr.doesNotApply("the transport has a listener instead of a broker; see over-time")
	}
	s, peer := tr.serve(ctx, 1), tr.ts[1].Addr()
	tr.under(dialRule, func() { closeAll(s.mustConnect(ctx, "at first", 0, peer)) })
	tr.needProxy(hasConnection(), "New", risk{
		what: "a connection to the broker that dies silently",
		harm: "without pings, the node stays cut off until it restarts",
	})
	cut := tr.servers.freeze()
	defer cut()
	limit := replacementTime + tr.patience() - minPatience // a longer Timeout allows for a slower machine
	tr.must(tr.outlastDeadConnections(ctx, limit, func() error {
		if !s.works(ctx, peer, promptly) {
			return errors.New("no new link has worked; ping the broker, because a proxy answers TCP keepalives")
		}
		return nil
	}))
}

// listBrokerRisks lists what the suite cannot do to a transport that has no listener.
func (tr *transportTrial) listBrokerRisks() {
	if tr.listens() || tr.harness.Flaky == nil && !hasConnection() {
		return
	}
	if tr.harness.Flaky == nil {
		tr.atRisk(outageRisk("an outage of the broker", "set the harness's Flaky to restart the broker"))
	}
	if !tr.isIn("/transport/msgtransport.") { // that package retransmits, whatever its adapter does
		tr.atRisk(risk{
			what:   "a message that the broker drops while the connection stays open, which the suite cannot cause",
			harm:   "a link that does not notice the gap loses frames, and its nodes miss entries or blame each other",
			remedy: "use package msgtransport, or number the messages and drop one in a test of your own",
		})
	}
}
