// Locks lets virtual time pass while goroutines wait for a mutex, or for a signal that libraries keep in a
// package variable, in tests with gossiptest or testing/synctest:
//
//	go test -overlay "$(go run github.com/grapevine-go/grapevine/gossiptest/locks)" .
//
// To have all commands use it, also those that a failure prints, export GOFLAGS="-overlay=$(go run …/locks)".
//
// It writes changed copies of four files of your Go to the user's cache, or to the folder that -dir names,
// and prints the name of the file that -overlay wants. Your Go itself stays as it is.
//
// Goroutines of a bubble then get a sync.Mutex in the order in which they ask for it. Time still stands still while
// they wait for one that is held outside the bubble, but not for a sync.RWMutex that is held there. Bubbles run one
// at a time, since they can share locks. Goroutines outside bubbles use processor time while they wait for a mutex.
//
// A select counts as waiting in the bubble even if it also receives from a chan struct{} that was made
// outside. Time stands still for all other channels from outside.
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
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "locks: %q: unexpected argument; the only flag is -dir\n", flag.Arg(0))
		os.Exit(2)
	}
	name, err := run(*dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "locks:", err)
		os.Exit(1)
	}
	fmt.Println(name)
}

// run writes the overlay to dir, "" for the user's cache, and returns the name of its list of files.
func run(dir string) (name string, err error) {
	g, err := findGo()
	if err != nil {
		return "", err
	}
	if err := g.check(); err != nil {
		return "", err
	}
	files, err := overlay(g)
	if err != nil {
		return "", err
	}
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return "", fmt.Errorf("%w: specify a directory with -dir", err)
		}
		dir = filepath.Join(cache, "grapevine", "locks", g.key())
	}
	return save(g, dir, files)
}

// save writes the files of an overlay for g and their list to dir, and returns the name of the list.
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

// write gives a file its text at once, so that a build that reads it meanwhile sees all of it.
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
	defer os.Remove(f.Name()) // after the renaming, there is none
	_, err = f.WriteString(text)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

// installed describes the Go that the go command of this folder uses.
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

// check returns an error if the go command accepts no overlay for g.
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
