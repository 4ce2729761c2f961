package gossiptest_test

import (
	"flag"
	"os"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.UseOneProcessor()
	shortrun.SimulateOnce()
	// The tests that the manual shows must call Run as a user does. A test that needs several seeds clears the variable.
	if _, isSet := os.LookupEnv("GOSSIPTEST_RUNS"); testing.Short() && !isSet {
		os.Setenv("GOSSIPTEST_RUNS", "1")
		if skip := flag.Lookup("test.skip").Value; skip.String() == "" {
			skip.Set("^TestOrders$") // one seed need not satisfy its call of Sometimes
		}
	}
	m.Run()
}
