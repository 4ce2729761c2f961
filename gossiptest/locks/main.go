package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	dir := flag.String("dir", "", "write to this `directory` instead of the user's cache")
	seeded := flag.Bool("seeded", false, "also make scheduling, randomness and unsynced file writes follow the seed of a gossiptest run")
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "locks: %q: unexpected argument; the flags are -dir and -seeded\n", flag.Arg(0))
		os.Exit(2)
	}
	name, err := run(*dir, *seeded)
	if err != nil {
		fmt.Fprintln(os.Stderr, "locks:", err)
		os.Exit(1)
	}
	fmt.Println(name)
}

// run writes the overlay to dir, or to the user's cache directory if dir is empty, and returns the path of
// overlay.json.
func run(dir string, seeded bool) (name string, err error) {
	g, err := findGo()
	if err != nil {
		return "", err
	}
	if err := g.check(); err != nil {
		return "", err
	}
	patches, key := changes, g.key()
	if seeded {
		if patches, err = seededChanges(g); err != nil {
			return "", err
		}
		key += "-seeded"
	}
	files, err := overlay(g, patches)
	if err != nil {
		return "", err
	}
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return "", fmt.Errorf("%w: specify a directory with -dir", err)
		}
		dir = filepath.Join(cache, "grapevine", "locks", key)
	}
	return save(g, dir, files)
}

// save writes the patched files and overlay.json to dir, and returns the path of overlay.json.
func save(g goInstallation, dir string, files map[string]string) (name string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if beneath(g.GOROOT, dir) {
		return "", fmt.Errorf("%s is inside GOROOT: specify another directory with -dir", dir)
	}
	replace := make(map[string]string)
	for path, text := range files {
		copied := filepath.Join(dir, strings.ReplaceAll(path, "/", "-"))
		replace[filepath.Join(g.GOROOT, "src", filepath.FromSlash(path))] = copied
		if err := write(copied, text); err != nil {
			return "", err
		}
	}
	list, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return "", err
	}
	name = filepath.Join(dir, "overlay.json")
	return name, write(name, string(list)+"\n")
}

// write replaces the contents of a file atomically, so that a concurrent build never reads a partial file.
func write(name, text string) error {
	if old, err := os.ReadFile(name); err == nil && string(old) == text {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(name), "new-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // has no effect after a successful rename
	_, err = f.WriteString(text)
	closeErr := f.Close()
	if err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

// A goInstallation describes the Go installation that the go command selects in the current directory.
type goInstallation struct{ GOROOT, GOVERSION, GOMODCACHE string }

func findGo() (g goInstallation, err error) {
	cmd := exec.Command("go", "env", "-json", "GOROOT", "GOVERSION", "GOMODCACHE")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &g)
	}
	if err != nil {
		return g, fmt.Errorf("go env: %w", err)
	}
	return g, nil
}

// check returns an error if the go command does not allow overlays for this installation.
func (g goInstallation) check() error {
	if beneath(g.GOMODCACHE, g.GOROOT) {
		return fmt.Errorf("%s is in the module cache, where the go command does not allow overlays: install it from go.dev/dl, and put it first in PATH", g.GOVERSION)
	}
	return nil
}

func beneath(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
