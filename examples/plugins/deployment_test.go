//go:build unix

package main

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestDeployment checks that real processes which share a table lose no confirmed write. It takes about ten minutes.
func TestDeployment(t *testing.T) {
	if testing.Short() || os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("the test waits for takeovers in real time; set GRAPEVINE_FULL=1, and leave out -short")
	}
	t.Parallel()
	runFleets(t, map[string]func(*testing.T, *fleet){"outages": testOutages, "large": testLarge, "failover": testLaggingStandby})
}

func testOutages(t *testing.T, f *fleet) {
	need(t, "pg_dump", "psql")
	f.startFromZero("at the first start")
	f.startWriters()
	f.rollOut()
	f.signal(syscall.SIGTERM)
	f.startFromZero("after a rolling update and a scale to zero")

	// The short lives end before a takeover can delete anything, and the long ones during or after the deletions.
	for _, seconds := range []time.Duration{2, 3, 1, 5, 12, 65, 3, 1, 75, 85} {
		f.startWriters()
		time.Sleep(seconds * time.Second)
		f.signal(syscall.SIGKILL)
		f.startFromZero(fmt.Sprintf("after a kill of all pods at %d s", seconds))
	}

	// The paused pod has no peer when it resumes, so only a store that had been deleted can keep its write.
	f.startWriters()
	f.stopWriters()
	paused, others := f.pods[0], f.pods[1:]
	check(t, paused.cmd.Process.Signal(syscall.SIGSTOP))
	f.setPods(others)
	f.startWriters()
	f.awaitStores(len(others))
	f.signal(syscall.SIGKILL)
	f.stopWriters()
	check(t, paused.cmd.Process.Signal(syscall.SIGCONT))
	eventually(t, func() error { return f.write(paused, "resumed", "yes") })
	paused.kill(t)
	f.startFromZero("after a pause")

	// The dump is taken under writes. Those that are confirmed after its start may be missing.
	f.startWriters()
	f.setLagging(true)
	dump := backUp(t, f.database.url())
	f.signal(syscall.SIGKILL)
	f.database.query(t, "CREATE DATABASE copy")
	url := strings.Replace(f.database.url(), "/postgres?", "/copy?", 1)
	restore(t, url, dump)
	f.env = append(f.env, "DATABASE_URL="+url)
	f.startFromZero("on a dump in another database")
}

// backUp returns a dump of the table, with the command in docs/shared-store.md.
func backUp(t *testing.T, url string) string {
	t.Helper()
	dump, err := exec.Command("pg_dump", "--table=grapevine_values", "--clean", "--if-exists", "--no-owner", url).Output()
	check(t, err)
	return string(dump)
}

// restore replaces the table with a dump, with the command in docs/shared-store.md.
func restore(t *testing.T, url, dump string) {
	t.Helper()
	psql := exec.Command("psql", "--single-transaction", "--set=ON_ERROR_STOP=1", "--file=-", url)
	psql.Stdin = strings.NewReader(dump)
	if output, err := psql.CombinedOutput(); err != nil {
		t.Fatalf("psql: %v\n%s", err, output)
	}
}

// testLarge gives the pods the memory that docs/limits.md recommends for 100 MB of entries.
func testLarge(t *testing.T, f *fleet) {
	const entries, size, writers = 10_000, 10_000, 8
	f.env = append(f.env, "GOMEMLIMIT=420MiB")
	f.startFromZero("at the first start")
	var wg sync.WaitGroup
	for writer := range writers {
		wg.Go(func() {
			random := make([]byte, size*3/4)
			for n := writer; n < entries; n += writers {
				rand.Read(random)
				key, value := fmt.Sprint("large-", n), base64.StdEncoding.EncodeToString(random)
				for began := time.Now(); f.write(f.pods[n%replicas], key, value) != nil; time.Sleep(time.Second) {
					if time.Since(began) > longPatience {
						t.Errorf("the write of %s has not been confirmed within %v", key, longPatience)
						return
					}
				}
			}
		})
	}
	wg.Wait()
	f.startWriters()
	f.signal(syscall.SIGKILL)
	f.startFromZero("after a kill of all pods")

	f.startWriters()
	began := time.Now()
	f.rollOut()
	t.Logf("a rolling update has taken %v, and leaves %s", time.Since(began).Round(time.Second), f.table())
	f.awaitStores(replicas)
	f.signal(syscall.SIGKILL)
	f.startFromZero("after a rolling update, its takeovers and a kill of all pods")
}

func testLaggingStandby(t *testing.T, f *fleet) {
	standby := f.addStandby()
	f.startFromZero("at the first start")
	f.startWriters()
	time.Sleep(10 * time.Second)
	f.signal(syscall.SIGKILL)

	// The standby has the orphans, but not the copy that the new pods make of them. The pods outlive the primary, so they must
	// notice that before they delete the orphans. They still have the writes that the standby has missed, so none may be lost.
	f.cutOff(standby)
	f.startFromZero("while the standby lags")
	f.startWriters()
	time.Sleep(3 * time.Second)
	f.failOver(standby)
	f.stopWriters()
	f.startWriters()
	f.awaitStores(replicas)
	f.signal(syscall.SIGKILL)
	f.startFromZero("after a failover under running pods, and a kill of all pods")

	// Now the pods die with the primary, which has deleted orphans during the lag. Only the writes of the lag may be lost.
	f.signal(syscall.SIGKILL)
	standby = f.addStandby()
	f.startFromZero("with a new standby")
	f.startWriters()
	f.cutOff(standby)
	f.setLagging(true)
	before := f.confirmed
	f.startWriters()
	f.awaitStores(replicas)
	f.signal(syscall.SIGKILL)
	f.failOver(standby)
	f.startFromZero("after the loss of the primary and all pods")
	t.Logf("%d writes were confirmed during the lag, and were allowed to be lost", f.confirmed-before)
}

// setLagging says whether the writes that are confirmed from now on may be lost.
func (f *fleet) setLagging(isLagging bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isLagging = isLagging
}

// addStandby starts a streaming standby, which new pods have in their URL. It restarts the primary.
func (f *fleet) addStandby() *server {
	f.t.Helper()
	standby := startReplica(f.t, f.database)
	url := kindPostgres.url(f.database.addr+","+standby.addr) + "&connect_timeout=3&target_session_attrs=read-write"
	f.env = append(f.env, "DATABASE_URL="+url)
	return standby
}

// cutOff stops the writers, lets the standby catch up, and then keeps it from receiving anything else.
func (f *fleet) cutOff(standby *server) {
	f.t.Helper()
	f.stopWriters()
	position := f.database.query(f.t, "SELECT pg_current_wal_flush_lsn()")
	standby.await(f.t, "SELECT pg_last_wal_receive_lsn() >= '"+position+"'", "t")
	standby.follow(f.t, listenSilently(f.t).Addr().String())
}

// failOver crashes the primary, and promotes the standby.
func (f *fleet) failOver(standby *server) {
	f.t.Helper()
	f.database.kill()
	standby.query(f.t, "SELECT pg_promote(wait => false)")
	standby.await(f.t, "SELECT pg_is_in_recovery()", "f")
	f.database = standby
}
