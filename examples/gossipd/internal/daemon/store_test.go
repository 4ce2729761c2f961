package daemon

import (
	"log/slog"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestSmallVolume(t *testing.T) {
	none, keys := []string{"-"}, []string{"config:"}
	for _, c := range []struct {
		keep          []string
		limit, volume int64
		warns         bool
	}{
		{keys, 51 << 20, 100 << 20, true},
		{keys, 0, 1 << 30, true},
		{keys, 51 << 20, 256 << 20, false},
		{keys, 51 << 20, 0, false},
		{none, 51 << 20, 100 << 20, false},
		{nil, 51 << 20, 100 << 20, true},
		{keys, 1 << 50, volumeSize(filepath.Join(t.TempDir(), "new")), runtime.GOOS == "linux"},
	} {
		var log strings.Builder
		d := Daemon{log: slog.New(slog.NewTextHandler(&log, nil))}
		d.warnSmallVolume(gossip.Config{KeepInfos: c.keep, Limits: gossip.Limits{Bytes: c.limit}}, c.volume)
		if (log.Len() > 0) != c.warns {
			t.Errorf("%+v: the log is %q", c, &log)
		}
	}
}
