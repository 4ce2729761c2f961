package deletiontest

import (
	"os"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

var sample = shortrun.Sample{OneIn: 6, Short: []string{
	"TestReturningNodeAfterDeploy/budget",
	"TestReturningNodeWithExpiringKey",
	"TestWrongClock/writer_ahead",
	"TestOlderVersion/after_7m0s",
	"TestEvictionOfExposedTombstonesIsReported",
	"TestDeletedCountStaysDeleted/budget",
	"TestDeploysLeaveNoTombstones/random_names_without_disks",
	"TestAbsenceLastsUntilReturn/the_others_crash_together",
	"TestAbsenceBehindPartition",
	"TestForgottenRecordSparesVersionedWrite/ephemeral/long_absence",
	"TestForgottenRecordSparesVersionedWrite/evicted/stop",
	"TestOverdueRecordStillRemovesReplacedValue/versioned=true",
	"TestLastCopyIsKept/peers_evict:_true",
	"TestLives/power_loss,_ordered_up,_fixed_seeds",
	"TestFixedSeedsProtectIdleStores/empty_node_first",
	"TestDeletionOfUnseenKey/split",
	"TestRepublishedValueIsExposed",
	"TestReloadedVersionIsExposed",
	"TestRepairAfterDeletionFromTheFuture",
	"TestDirKeepsEntries",
	"TestWhatIsPersisted/[]string{\"flag:\"}",
	"TestAnnouncementEndsPersistedValue",
}}

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.UseOneProcessor()
	if os.Getenv("GOSSIPTEST_CHECK") == "" {
		os.Setenv("GOSSIPTEST_CHECK", "none") // a scenario has one seed, so a second run of that seed would double its cost
	}
	sample.Main(m)
}

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }
