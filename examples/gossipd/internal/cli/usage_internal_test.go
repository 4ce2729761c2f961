package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func TestStatusAdvisesWhenNearlyFull(t *testing.T) {
	for used, want := range map[int64]bool{799: false, 800: true, 1200: true} {
		rows := usageRows(api.Usage{Bytes: used, MaxBytes: 1000})
		if got := slices.ContainsFunc(rows, func(row []string) bool { return row[0] == "nearly full" }); got != want {
			t.Errorf("with %d of 1000 bytes in use, the status is %q", used, rows)
		}
	}
}

func TestAnnouncementsArePrinted(t *testing.T) {
	var out strings.Builder
	printStatus(&out, api.Status{WithdrawalRetentionSeconds: new(90.0), Usage: &api.Usage{
		Keys: 5, HiddenKeys: 3, HiddenBytes: 2048,
		Writers: []api.Share{{Name: "crashed", Keys: 4, Bytes: 3072, HiddenKeys: 3}, {Name: "live", Keys: 1, Bytes: 10}},
	}})
	printExplanation(&out, api.Explanation{Announced: true, Expires: time.Now().Add(time.Hour)})
	for _, want := range []string{
		"retained for 1m30s", "2KiB in 3 keys that failed members have announced",
		"crashed has 3KiB in 4 keys (3 hidden)\n", "live has 10B in 1 key\n", "expires: when withdrawn\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output does not contain %q:\n%s", want, &out)
		}
	}
}
