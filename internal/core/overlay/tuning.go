package overlay

// This file has the tuning values of the overlay, in the same form as tuning.go in package core. Durations are in
// nanoseconds, before jitter.

// Links.
const (
	// minDegree is the target degree in clusters of up to 16 nodes. Rule O1; without it, an update takes two
	// hops instead of one in a cluster of five.
	minDegree = 4
	// settledAfter is the number of link latencies without a new member after which the cluster is stable. Rule O4;
	// without it, joining nodes crowd the seeds, and a cold start takes more frames (cold_100).
	settledAfter = 50
	// One in chordReserve incoming slots is not given to random links. Rule O3; without it, they leave no
	// slot for a joining node (TestRandomLinksLeaveSlotForJoin).
	chordReserve = 8
	// maxAlternates bounds the targets in a redirect, and maxRedirects the redirects in one attempt. Rules O4, O10.
	maxAlternates, maxRedirects = 4, 12
	// A node gives up on random links after maxFullChords refusals, if nothing has changed for saturatedAfter. Rule O5;
	// without them, it dials forever (TestIdleClusterStopsDialing).
	maxFullChords, saturatedAfter = 8, 45 * tick
	// minJoinLinkAge protects a join link from eviction until the peer has other links. Rule O6; without it, joining
	// nodes displace each other (TestMaxPeersLimitsLinksEachWay).
	minJoinLinkAge = 5 * tick
	// settleTime bounds how long nodes may disagree about a new member or label, and about its ring links. Rules O6, Z3.
	settleTime = 1e9
	// shedAfter is how long a link and the membership must be unchanged before the link is surplus. Rule O7; without it,
	// links close while members are still joining (TestNoLinkIsShedWhileMembersJoin).
	shedAfter = 5 * tick
	// joinsShed is about how many join links the whole cluster closes per tick. Rule O7; with none, the seeds of a
	// small cluster carry more of its load (settled_10).
	joinsShed = 4
	// silentIntervals bounds how long a request/response client keeps its slot, in units of Config.Interval. Rule R1.
	silentIntervals = 10
)

// Dialing.
const (
	// maxSample bounds a sample of the handshake time, in units of Config.Graft, because a peer can delay its response.
	// Rule O2.
	maxSample = 200
	// maxHistory and historyLifetime bound the memory for addresses that were dialed. Rule O8.
	maxHistory, historyLifetime = 1 << 12, 3600e9
	// These bound the backoff after a failed dial, after stalled links, and from a node at its limit on origins, which
	// usually lasts until an operator acts. Rules O8, O9, C8.
	maxBackoff, maxStallBackoff, maxOriginsBackoff = 8e9, 16e9, 60e9
	// blockTime bounds the rate of dials to a peer that has violated the protocol or rejected this node. Rule O8.
	blockTime = 8e9
	// seedTimeout is the wait before another seed is dialed in parallel, or lateSeedTimeout if the node is running late.
	// No timer is set, so the dial happens on the node's next step. Rule O10; without it, each silent seed delays the
	// join by a dial timeout (TestJoinDialsNextSeedAfterTimeout).
	seedTimeout, lateSeedTimeout = 250e6, 2e9
	// The search for a live seed begins searchDelay after the first dial, with firstSearchWidth probes, and has a round every
	// searchInterval. Rule O10; without the search, a node tries five seeds before it concludes that it is alone
	// (TestStartFindsLiveSeedAmongSilentOnes), and with an earlier or wider one, a cold start overloads its nodes
	// (TestColdStartDoesNotSearchSeeds).
	searchDelay, searchInterval, firstSearchWidth = 1500e6, 500e6, 2
	// maxSearchDials bounds the pending probes of the search. If more seeds are left, a probe ends after searchTimeout, in
	// time for the next round. Rule O10.
	maxSearchDials, searchTimeout = 64, searchInterval * 9 / 10
	// The search of a long list is repeated maxSearchRepeats times, with at least searchPassInterval between the beginnings of
	// two passes. Rule O10; without them, a node whose network comes late needs a minute to join
	// (TestSeedsAreSearchedAgainIfNetworkComesLate), and with more, a node that is alone keeps dialing (TestSearchOfSeedsEnds).
	maxSearchRepeats, searchPassInterval = 2, 5e9
	// shortSeedList is the length up to which the dials to join reach nearly every seed during a start. On such a list, a
	// refusal fails the start even if the search gets it. Rule O10; without it, a node with a wrong cluster ID or key may start
	// alone (TestRefusalFailsStart).
	shortSeedList = 8
	// sparingAfter is how long a dial of a node without links must go unanswered for the node to dial sparingly. Rule O19; with the dial
	// timeout instead, an outage of 7 s causes a storm (TestOutagesOfOtherLengths in bottlenecktest).
	sparingAfter = 1e9
	// A node that dials sparingly prefers the members that were alive recentlyAlive before it lost its last link, which exceeds the
	// timeout of a quiet link. One in anyMemberJoins of its joins to members ignores that. Rule O19; without the preference, each
	// member that is long gone can delay the recovery by a dial timeout (TestOutageAfterChurn).
	recentlyAlive, anyMemberJoins = 30e9, 8
	// minLostDials and maxLostDials limit the whole cluster's dials to suspected members per tick. Rule O11; without
	// such dials, a few nodes carry the traffic between the sides after a partition (TestHeuristics).
	minLostDials, maxLostDials = 12, 96
	// A suspected member is dialed less and less often after lostFullRateFor, and only as a seed after lostDialFor. Rule
	// O11; they bound the dials to a member that is gone.
	lostFullRateFor, lostDialFor = 300e9, 3600e9
)

// Seeds. The intervals between probes are averages.
const (
	// maxLookupInterval bounds the time between queries to the resolvers, and so the time to find a new seed. Rule O13.
	maxLookupInterval = 60e9
	// maxProbesPerTick bounds the seeds that are probed in one round. Each of n dead seeds is eventually probed once per
	// n * deadSeedInterval, where n counts as at least minDeadSeeds. Rule O14 (TestSeedProbesAreLimited).
	maxProbesPerTick, deadSeedInterval, minDeadSeeds = 3, 6e9, 12
	// An alias is a seed that leads to a live member which advertises another address, such as a load balancer. The
	// cluster probes it once per aliasInterval, and each node at least once per maxAliasInterval. Rule O14; they bound
	// the idle traffic, and the time to merge (TestPartsBehindBalancerMerge).
	aliasInterval, maxAliasInterval = 90e9, 600e9
	// settledProbes is a value of history.probes that puts a live member's address at the longest backoff. Rule O14.
	settledProbes = 20
	// recentFailure bounds how long a failed dial shows that an advertised address is unusable. An older failure may
	// date from a partition that has healed. Rule O14.
	recentFailure = 60e9
)

// Distance and zones.
const (
	// A peer is far if its latency is farFactor times that of the nearest peer, and higher by farMargin, after minTrips
	// pings. Rule O16; without them, one delayed ping makes a peer far (TestJitterIsNotDistance).
	farFactor, farMargin, minTrips = 4, 5e6, 3
	// farKept is the number of links to far peers, including ring links, that a node does not replace. Rule O17; if it
	// kept all, more writes would cross between regions (TestHeuristics).
	farKept = 2
	// Backups is the number of members of a zone that are sent adverts from other zones: the gateway, and those
	// that take over if it fails. Rule Z3; it bounds the adverts that cross between zones.
	Backups = 3
	// maxZones bounds the number of zones whose latency is remembered. Rule Z1.
	maxZones = 1 << 10
)

// Failure detection, and dial-only nodes.
const (
	// RefutePings is the number of ping intervals after which a member that has not refuted a suspicion has failed. Rule
	// F4; it bounds the time to detect a failure.
	RefutePings = 5
	// maxSweepDials bounds the pending dials of a sweep. Rule F7.
	maxSweepDials = 32
	// maxExemption bounds the time for which mayHaveLostPeers exempts a member. Rule F6.
	maxExemption = 900e9
	// heardFor bounds how long a handshake without a link shows that a member in the gap is alive. Rule F8.
	heardFor = 30e9
	// maxSelfDoubt bounds how long a node that may be partitioned spares the other members. Rule F9; with less, a shorter outage of one
	// node makes all members refute a suspicion (TestCostOfHealing), and with more, the last survivor counts the dead as
	// living for over 70 s (TestLoneSurvivorDropsTheDead).
	maxSelfDoubt = 55e9
	// Hubs is the number of links that a dial-only node keeps. Rule Y1; with one, a hub's failure isolates the node.
	Hubs = 2
	// maxHubPause bounds what a dial-only node adds to the backoff from a member that is unreachable or full. Rule Y3.
	maxHubPause = 60e9
)
