//go:build linux || darwin

package gossiptest

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestDirKeepsModes checks that a crash preserves file modes, directory modes and symbolic links, but drops pipes.
func TestDirKeepsModes(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 1, newIdle)
		old := c.Host(0).Dir()
		must := func(err error) {
			if err != nil {
				s.Fatal(err)
			}
		}
		must(os.Mkdir(filepath.Join(old, "a"), 0o700))
		must(os.WriteFile(filepath.Join(old, "a", "key"), []byte("secret"), 0o400))
		must(os.WriteFile(filepath.Join(old, "run"), nil, 0o700))
		must(os.Symlink("run", filepath.Join(old, "current")))
		must(os.Chmod(filepath.Join(old, "a"), 0o500))
		defer os.Chmod(filepath.Join(old, "a"), 0o700) // so that it can be deleted
		must(syscall.Mkfifo(filepath.Join(old, "pipe"), 0o600))
		c.Crash(0)
		c.Start(0)
		dir := c.Host(0).Dir()
		defer os.Chmod(filepath.Join(dir, "a"), 0o700)
		for name, want := range map[string]fs.FileMode{"a": 0o500 | fs.ModeDir, "a/key": 0o400, "run": 0o700, "current": 0o700} {
			info, err := os.Stat(filepath.Join(dir, name))
			must(err)
			if info.Mode() != want {
				s.Errorf("%s has the mode %v, want %v", name, info.Mode(), want)
			}
		}
		if text, err := os.ReadFile(filepath.Join(dir, "a", "key")); string(text) != "secret" {
			s.Errorf("the key is %q, %v", text, err)
		}
		if _, err := os.Lstat(filepath.Join(dir, "pipe")); !os.IsNotExist(err) {
			s.Errorf("the pipe is there: %v", err)
		}
	})
}
