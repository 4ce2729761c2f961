//go:build seeded

package overlaytest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestPowerLossReport(t *testing.T) {
	for base := range 10 {
		t.Setenv("GOSSIPTEST_BASE", fmt.Sprint(base))
		report := gossiptest.Failure(t, 30, func(s *gossiptest.Sim) {
			s.Machines(gossiptest.MachineModel{FileSystem: gossiptest.StrictPOSIX})
			r := newDiskRig(s)
			other, err := os.Create(filepath.Join(r.c.Host(1).Dir(), "other"))
			r.check(err)
			for range 10 {
				s.Do("unrelated sync on n1", func() { r.check(other.Sync()) })
			}
			r.run("write ledger 1; fsync ledger; poweroff")
			if r.state() == "" {
				s.Error("data is missing")
			}
		})
		if strings.Contains(report, "unrelated") || !strings.Contains(report, "ledger: creation undone") {
			t.Fatalf("base %d: want a report with the lost file and no unrelated operation, got:\n%s", base, report)
		}
	}
}

func TestReportBeginsWithMentionedFile(t *testing.T) {
	report := gossiptest.Failure(t, 50, func(s *gossiptest.Sim) {
		s.Machines(gossiptest.MachineModel{})
		r := newDiskRig(s)
		r.run("write log 1; sync; append log 234")
		for i := range 30 {
			r.run(fmt.Sprint("mkdir d", i))
		}
		r.run("poweroff")
		if r.state() == "log=1" {
			s.Error("read log: too short")
		}
	})
	for _, want := range []string{"first:\n    n0 at 0s: log: lost writes to bytes 1-3; size is 1 instead of 4\n", "and 21 more"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}

func TestMsyncHintWithoutMachines(t *testing.T) {
	report := gossiptest.Failure(t, 30, func(s *gossiptest.Sim) {
		r := newDiskRig(s)
		r.run("write a 1; fsync a; fsync .; mmap a; store 2; msync; munmap; crash")
		if r.state() != "a=2" {
			s.Error("data is missing")
		}
	})
	for _, want := range []string{"a: lost writes to bytes 0-0", "called msync"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}
