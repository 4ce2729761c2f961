//go:build unix

package main

// This file runs the program in the directory "deployment" as a Deployment does, and remembers which writes it has confirmed.

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	// longPatience bounds a start, a takeover or a transfer of all entries, on a very busy machine.
	longPatience = 10 * time.Minute

	replicas = 3 // as in the manifest
)

// podClient gives up on a pod that hangs, and keeps a connection for each concurrent writer.
var podClient = &http.Client{Timeout: longPatience, Transport: &http.Transport{MaxIdleConnsPerHost: 16}}

// runFleets builds the program, and runs subtests that have a fleet and a database each. They mostly wait, so all of them run
// concurrently, whereas t.Parallel would allow only one for each processor.
func runFleets(t *testing.T, subtests map[string]func(*testing.T, *fleet)) {
	program := filepath.Join(t.TempDir(), "deployment")
	if output, err := exec.Command("go", "build", "-o", program, "./deployment").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	var wg sync.WaitGroup
	for name, run := range subtests {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				f := newFleet(t, program, startServer(t, kindPostgres))
				run(t, f)
				t.Logf("%d confirmed writes", f.confirmed)
			})
		})
	}
	wg.Wait()
}

// awaitLong is like eventually, for something that takes minutes.
func awaitLong(t *testing.T, f func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(time.Second) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(start) > longPatience {
			t.Fatalf("after %v: %v", longPatience, err)
		}
	}
}

// A fleet is a set of pods with random names. Only the test's goroutine may call its methods, except for write.
type fleet struct {
	t        *testing.T
	program  string
	database *server  // the primary
	env      []string // for new pods; a later variable overrides an earlier one
	all      []*guideProcess

	stopWriters func()
	keys        [3]int // the number of keys that each writer has used

	mu        sync.Mutex          // guards the fields below, and is not needed to read pods on the test's goroutine
	pods      []*guideProcess     // those that get requests
	allowed   map[string][]string // the last confirmed value of each key, and then the later attempts; "" means absent
	confirmed int
	isLagging bool // whether confirmed writes are about to be lost with the primary
}

func newFleet(t *testing.T, program string, database *server) *fleet {
	f := &fleet{t: t, program: program, database: database, env: []string{"DATABASE_URL=" + database.url()},
		stopWriters: func() {}, allowed: make(map[string][]string)}
	t.Cleanup(func() {
		f.stopWriters()
		for i, p := range f.all {
			if output := p.output.String(); t.Failed() && output != "" {
				t.Logf("pod %d has logged:\n%s", i, output)
			}
		}
	})
	return f
}

// launch starts a pod, and does not wait for it.
func (f *fleet) launch(env ...string) *guideProcess {
	p := startGuideProgram(f.t, f.program, f.database, slices.Concat(f.env, []string{"POD_NAME=pod-" + rand.Text()}, env)...)
	f.all = append(f.all, p)
	return p
}

func (f *fleet) awaitReady(p *guideProcess) {
	f.t.Helper()
	awaitLong(f.t, func() error {
		select {
		case <-p.exited:
			f.t.Fatalf("a pod has ended with %v before it was ready", p.cmd.ProcessState)
		default:
		}
		return p.request("GET", "/ready", http.StatusOK, "")
	})
}

func (f *fleet) setPods(pods []*guideProcess) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pods = pods
}

// startFromZero stops the writers, and starts all pods together. Each pod must have all confirmed writes as soon as it is ready.
func (f *fleet) startFromZero(when string) {
	f.t.Helper()
	f.stopWriters()
	table, began := f.table(), time.Now()
	var pods []*guideProcess
	for range replicas {
		pods = append(pods, f.launch())
	}
	var took time.Duration
	for i, p := range pods {
		f.awaitReady(p)
		if i == 0 {
			took = time.Since(began)
		}
		if err := f.compare(p); err != nil {
			f.t.Fatalf("%s: %v", when, err)
		}
	}
	f.setPods(pods)
	f.t.Logf("%s: %d confirmed writes, %s, a pod is ready after %v", when, f.confirmed, table, took.Round(time.Second))
}

// rollOut replaces one pod at a time, and stops each old pod once its replacement is ready.
func (f *fleet) rollOut() {
	f.t.Helper()
	for range replicas {
		p, old := f.launch(), f.pods[0]
		f.awaitReady(p)
		f.setPods(append(slices.Clone(f.pods[1:]), p))
		old.stop(f.t)
	}
}

// signal sends a signal to all pods together, and waits until they have exited. After SIGTERM, they must succeed.
func (f *fleet) signal(signal syscall.Signal) {
	f.t.Helper()
	for _, p := range f.pods {
		check(f.t, p.cmd.Process.Signal(signal))
	}
	for _, p := range f.pods {
		receive(f.t, p.exited, "a pod to exit")
		if state := p.cmd.ProcessState; signal == syscall.SIGTERM && !state.Success() || signal == syscall.SIGKILL && state.Exited() {
			f.t.Errorf("a pod has ended with %v:\n%s", p.cmd.ProcessState, &p.output)
		}
	}
}

// write sets key through p, or deletes it if value is empty. Calls for different keys may be concurrent.
func (f *fleet) write(p *guideProcess, key, value string) error {
	f.mu.Lock()
	if f.allowed[key] == nil {
		f.allowed[key] = []string{""}
	}
	f.allowed[key] = append(f.allowed[key], value)
	f.mu.Unlock()

	method := http.MethodPut
	if value == "" {
		method = http.MethodDelete
	}
	req, err := http.NewRequest(method, "http://"+p.addr+"/settings/"+key, strings.NewReader(value))
	if err != nil {
		return err
	}
	res, err := podClient.Do(req)
	if err != nil {
		return err
	}
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s = %s", method, key, res.Status)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed++
	if !f.isLagging {
		f.allowed[key] = []string{value}
	}
	return nil
}

// startWriters starts clients that create, overwrite and delete keys through all pods. It returns once each has had a write confirmed.
func (f *fleet) startWriters() {
	f.t.Helper()
	done, confirmations := make(chan struct{}), make(chan struct{}, len(f.keys))
	var wg sync.WaitGroup
	f.stopWriters = sync.OnceFunc(func() {
		close(done)
		wg.Wait()
	})
	for writer := range f.keys {
		confirm := sync.OnceFunc(func() { confirmations <- struct{}{} })
		wg.Go(func() {
			random := mathrand.New(mathrand.NewPCG(uint64(writer), uint64(f.keys[writer])))
			for {
				select {
				case <-done:
					return
				case <-time.After(120 * time.Millisecond):
				}
				// Half of the writes create a key, so that many values stay untouched through several takeovers.
				n, value := f.keys[writer], rand.Text()
				if n > 0 && random.IntN(2) == 0 {
					n, value = random.IntN(n), []string{"", value}[random.IntN(2)]
				} else {
					f.keys[writer]++
				}
				f.mu.Lock()
				p := f.pods[random.IntN(len(f.pods))]
				f.mu.Unlock()
				if f.write(p, fmt.Sprint(writer, "-", n), value) == nil {
					confirm()
				}
			}
		})
	}
	for range f.keys {
		select {
		case <-confirmations:
		case <-time.After(longPatience):
			f.t.Fatalf("no write has been confirmed within %v", longPatience)
		}
	}
}

// compare returns an error if p is missing a confirmed write or deletion. The writers must have stopped.
func (f *fleet) compare(p *guideProcess) error {
	res, err := podClient.Get("http://" + p.addr + "/settings")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	got := make(map[string]string)
	for lines := json.NewDecoder(res.Body); !errors.Is(err, io.EOF); err = lines.Decode(&got) {
		if err != nil {
			return err
		}
	}
	var wrong []string
	for key, want := range f.allowed {
		if !slices.Contains(want, got[key]) {
			wrong = append(wrong, fmt.Sprintf("%s is %.30q, want one of %.30q", key, got[key], want))
		}
	}
	for key := range got {
		if f.allowed[key] == nil {
			wrong = append(wrong, key+" exists, want it absent")
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d of %d keys are wrong: %s", len(wrong), len(f.allowed), strings.Join(wrong[:min(len(wrong), 5)], "; "))
	}
	return nil
}

// ownerSQL is the node ID in the key of a row, or the empty string for the row that claims the table.
const ownerSQL = `split_part(encode(key, 'escape'), '.', 3)`

// table describes the size of the table.
func (f *fleet) table() string {
	f.t.Helper()
	if f.database.query(f.t, "SELECT to_regclass('grapevine_values')") == "" {
		return "no table"
	}
	return f.database.query(f.t, `SELECT format('%s stores in %s rows with %s kB, %s kB on disk', count(DISTINCT nullif(`+ownerSQL+`, '')),
		count(*), sum(length(value)) / 1000, pg_total_relation_size('grapevine_values') / 1000) FROM grapevine_values`)
}

// awaitStores waits until the pods have deleted all but n stores.
func (f *fleet) awaitStores(n int) {
	f.t.Helper()
	began := time.Now()
	awaitLong(f.t, func() error {
		time.Sleep(2 * time.Second) // each query starts a session
		if table := f.table(); !strings.HasPrefix(table, fmt.Sprint(n, " stores")) {
			return fmt.Errorf("the table has %s, want %d stores", table, n)
		}
		return nil
	})
	f.t.Logf("after %v, the table has %s", time.Since(began).Round(time.Second), f.table())
}
