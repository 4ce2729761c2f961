package cli

import (
	"slices"
	"testing"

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
