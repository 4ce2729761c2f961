package shortrun

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A Sample selects among the scenarios of a package that has too many for every run. GRAPEVINE_FULL=1 runs all of them.
// It is safe for concurrent use.
type Sample struct {
	// Short holds the names of the scenarios that run under -short, as go test prints them. A name includes its subtests.
	Short []string

	// OneIn makes the complete tests run one in so many subtests, chosen by a hash of the name. They also run the scenarios in Short, and
	// those that are not subtests. It must not be zero.
	OneIn uint32

	seen sync.Map // the elements of Short that Admit has been called with
}

// Admit skips t unless the sample includes it.
func (s *Sample) Admit(t *testing.T) {
	t.Helper()
	name := t.Name()
	listed := slices.IndexFunc(s.Short, func(short string) bool { return strings.HasPrefix(name+"/", short+"/") })
	switch {
	case listed >= 0:
		s.seen.Store(s.Short[listed], true)
	case testing.Short():
		t.Skip("skipped with -short: other scenarios stand for this one")
	case os.Getenv("GRAPEVINE_FULL") == "" && strings.Contains(name, "/") && crc32.ChecksumIEEE([]byte(name))%s.OneIn != 0:
		t.Skip("other rows of the table stand for this one; set GRAPEVINE_FULL=1")
	}
}

// Main runs the tests and exits. A run of all tests fails if s.Short names a scenario that does not exist, which would otherwise drop
// out of the short tests unnoticed.
func (s *Sample) Main(m *testing.M) {
	code := m.Run()
	isFiltered := func(name string) bool { return flag.Lookup(name).Value.String() != "" }
	if code != 0 || slices.ContainsFunc([]string{"test.run", "test.skip", "test.list"}, isFiltered) {
		os.Exit(code)
	}
	for _, name := range s.Short {
		if _, ok := s.seen.Load(name); !ok {
			fmt.Printf("FAIL: the sample for -short lists %s, which has not run; correct the name\n", name)
			code = 1
		}
	}
	os.Exit(code)
}
