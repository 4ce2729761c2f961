package networktest

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

var sample = shortrun.Sample{OneIn: 5, Short: []string{
	"TestDeadServersWhoseAddressesAreReused/another_cluster",
	"TestOnlyHubDiesBehindBalancer",
	"TestAdvertDelayAfterFaults/hung_host,_2_writes_a_second",
	"TestTombstoneBudgets/125%_of_Infos",
	"TestTombstoneBudgets/bytes",
	"TestFullNodeLogsLittle/Limits.Bytes",
	"TestReserve/Infos_exceeded",
	"TestBulkWritesDoNotDelayRegistrations",
	"TestRestartKeepsTheQuota",
	"TestCountersDoNotUseUpTheReserve/Bytes",
	"TestOverfullCluster/Infos,_3_nodes,_1_restarts",
	"TestLinksWithoutProgressBackOff",
	"TestSmallCallsBesideLargeOnes/4_MiB_requests_through_a_hub",
	"TestShutdownDeliversLargeResponse",
	"TestQueryWhileHalfAreDark",
	"TestSpokesAsApplicationsSeeThem",
	"TestSpokeAsSeed",
	"TestSpokesWithOneID",
	"TestSpokeWithoutSeedsIsNotReady",
	"TestLagOnAPathThatDropsLargePackets/few_origins",
	"TestWithheldEntriesAreReported",
	"TestProgressEndsWithCatchingUp",
	"TestJobsUpToTheLimitOnOrigins",
	"TestJoinsSpareProtectedDeletions/1_of_3",
	"TestLimitsOnOriginsDiffer",
	"TestRestartAtTheLimitOnOrigins",
	"TestRollingUpdateRaisesTheLimitOnOrigins",
	"TestRollingUpdateToALimitBelowTheData/Limits.Value",
	"TestSurvivorThatDroppedEntriesNeedsBootstrap/Limits.Infos,_early_bootstrap_false",
	"TestUnreadyPodGetsNoWork",
	"TestJobWithALateSidecar",
	"TestNewClusterWithHostNames/web-%d.db.prod.svc",
	"TestRememberedPeersAreAsked/one_pod",
	"TestRestartAfterScalingDownToOne/the_others_crash",
	"TestDualStackSeeds/listeners_on_IPv4",
	"TestDualStackSeeds/list_of_addresses",
	"TestAllMembersCallEachOther/balancer_never_returns_to_the_hub",
	"TestAdmissionSeesTheCallerBehindARelay",
	"TestDeadLinkSparesConnectionsThatWork",
	"TestCallsResumeAfterARestart",
	"TestHubWithoutARouteIsNotDialed",
	"TestRelayForgetsVanishedPeers",
	"TestLinkedPodsCallEachOtherAfterAFirewallRule/the_dialer_of_the_link_cannot_dial",
	"TestSentinelAfterRollingUpdatesOfOneServer",
	"TestLastServerIsNotPartitioned",
	"TestReplicasAfterOversizedWrite",
	"TestAllPodsStopTogether/Shutdown/2/3ms",
	"TestStoppingPeerIsNoSuccessor/Stop",
	"TestHandoverIncludesOversizedValues",
	"TestHungPeerDoesNotDelayShutdown/Close/1",
	"TestDrainingPodIsSkipped",
	"TestStopWithoutLeaving",
	"TestQuotaSurvivesRestart",
	"TestWriteRate",
	"TestWriteThatIsCanceledWhileItWaitsIsDropped",
	"TestZoneLayouts/nine_nodes",
	"TestJoinWhileZoneIsDown",
}}

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.UseOneProcessor()
	shortrun.SimulateOnce()
	sample.Main(m)
}
