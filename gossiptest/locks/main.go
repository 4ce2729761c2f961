// Locks generates a build overlay that lets virtual time advance while goroutines wait for a mutex, or for a signal
// channel that a library keeps in a package variable. Use it for tests that use gossiptest or testing/synctest:
//
//	go test -overlay "$(go run github.com/grapevine-go/grapevine/gossiptest/locks)" .
//
// To apply the overlay to every go command, including the replay commands that a failing test prints, export
// GOFLAGS="-overlay=$(go run …/locks)".
//
// Locks writes patched copies of Go source files to the user's cache directory, or to the directory given by
// -dir, and prints the path to pass to -overlay. It does not modify the Go installation.
//
// With the overlay, goroutines in a synctest bubble acquire a sync.Mutex in first-come, first-served order. Virtual
// time still stops while they wait for a sync.Mutex that is held outside the bubble, but not while they wait for a
// sync.RWMutex that is held there. Bubbles run one at a time, because they may share locks. Goroutines outside a
// bubble spin while they wait for a mutex.
//
// A select counts as durably blocked even if it also receives from a chan struct{} that was created outside the
// bubble. Waiting for any other outside channel still stops virtual time.
//
// # Seeded runs
//
// With -seeded, the seed of a gossiptest run also decides the order of goroutines, select cases, map iteration and
// simultaneous timers, the numbers of math/rand/v2, and which unsynced writes to Host.Dir a crash loses:
//
//	go test -overlay "$(go run github.com/grapevine-go/grapevine/gossiptest/locks -seeded)" .
//
// The flag requires Go 1.26. It fixes the keys of the runtime's hash functions, so use it only for tests. The
// testing guide, docs/testing.md, lists what follows the seed and what does not.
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
func save(g installed, dir string, files map[string]string) (name string, err error) {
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
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

// The type installed describes the Go installation that the go command selects in the current directory.
type installed struct{ GOROOT, GOVERSION, GOMODCACHE string }

func findGo() (g installed, err error) {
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
func (g installed) check() error {
	if beneath(g.GOMODCACHE, g.GOROOT) {
		return fmt.Errorf("%s is in the module cache, where the go command does not allow overlays: install it from go.dev/dl, and put it first in PATH", g.GOVERSION)
	}
	return nil
}

func beneath(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
