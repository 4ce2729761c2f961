package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestPositionIsSynced checks that a position replaces the previous one only after a sync. It redirects the temporary
// file to /dev/null, which accepts writes but fails a sync.
func TestPositionIsSynced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "position")
	if err := os.Symlink(os.DevNull, file+".tmp"); err != nil {
		t.Fatal(err)
	}
	_, err := gossipd(t, oneEvent(t), "", "watch", "--topic=t", "--position-file="+file)
	if _, missing := os.Lstat(file); !strings.HasPrefix(errorText(err), "sync ") || missing == nil {
		t.Errorf("the watch returns %v and its file exists: %t, want a failed sync and no file", err, missing == nil)
	}
}
