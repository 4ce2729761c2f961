//go:build unix

package main

// This file follows the procedures of docs/shared-store.md, which quotes code from it.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func TestSharedStoreProcedures(t *testing.T) {
	if testing.Short() {
		t.Skip("the test runs the compiler, and each start from zero takes five seconds")
	}
	t.Parallel()
	runFleets(t, map[string]func(*testing.T, *fleet){
		"settings": testBadSettings, "restore": testRestore, "faults": testStoreFaults, "keys": testKeys, "move": testMove, "repair": testRepair,
	})
}

// startOne starts a single pod, and checks that it has all confirmed writes.
func (f *fleet) startOne(env ...string) *guideProcess {
	f.t.Helper()
	p := f.launch(env...)
	f.awaitReady(p)
	check(f.t, f.compare(p))
	return p
}

// wantRefusal checks that a pod exits with the given text, and does not print the password.
func (f *fleet) wantRefusal(text string, env ...string) {
	f.t.Helper()
	p := f.launch(env...)
	receive(f.t, p.exited, "the pod to refuse "+fmt.Sprint(env))
	exit := p.cmd.ProcessState
	if got := p.output.String(); exit.ExitCode() != 1 || !strings.Contains(got, text) || strings.Contains(got, password) {
		f.t.Errorf("with %q, the pod ends with %v, and prints:\n%s\nwant status 1 and %q, without the password", env, exit, got, text)
	}
}

func awaitOutput(t *testing.T, p *guideProcess, text string) {
	t.Helper()
	eventually(t, func() error {
		if !strings.Contains(p.output.String(), text) {
			return fmt.Errorf("the pod has not logged %q", text)
		}
		return nil
	})
}

// startBeside starts a node in this process, with the transport of the program, and with the given cluster and store.
func (f *fleet) startBeside(cluster, storeName string, isShared bool) (*grapevine.Node, error) {
	t := f.t
	t.Helper()
	pool := openPool(t, f.database.addr)
	store, err := OpenPostgresStore(patient(t), pool, storeName)
	check(t, err)
	keys, err := transport.NewKeyring([]byte(guideKey))
	check(t, err)
	broker := Postgres(pool.Config().ConnConfig, cluster)
	links, err := msgtransport.Listen(patient(t), transport.MakeAddr("postgres", rand.Text()), broker, &streamtransport.Options{TLS: keys.TLS()})
	check(t, err)
	cfg := grapevine.Config{Cluster: cluster, Name: "node-" + rand.Text(), Transport: links, Seeds: []string{"postgres:*"},
		Store: store, SharedStore: isShared, Logger: slog.New(slog.DiscardHandler)}
	if !isShared {
		cfg.Setup = (*grapevine.Node).Bootstrap
	}
	node, err := grapevine.Start(patient(t), cfg)
	if err == nil {
		t.Cleanup(func() { node.Close() })
	}
	return node, err
}

func testBadSettings(t *testing.T, f *fleet) {
	f.wantRefusal("read CLUSTER_KEY", "CLUSTER_KEY=")
	f.wantRefusal("read CLUSTER_KEY", "CLUSTER_KEY=short")
	f.wantRefusal("set DATABASE_URL", "DATABASE_URL="+f.database.url()+"&connect_timeout=soon")
	f.wantRefusal("password authentication failed", "DATABASE_URL="+strings.Replace(f.database.url(), password, "wrong-"+password, 1))

	// The variables keep a program that has ignored the empty URL on the test's own server.
	host, port, _ := strings.Cut(f.database.addr, ":")
	f.wantRefusal("set DATABASE_URL", "DATABASE_URL=", "PGHOST="+host, "PGPORT="+port)

	f.startOne().stop(t)
	if _, err := f.startBeside("other", "settings", true); !errors.Is(err, gossip.ErrOtherStore) || !strings.Contains(err.Error(), "the nodes of cluster") {
		t.Errorf("start another cluster on the store: got %v, want ErrOtherStore with its name", err)
	}
	if _, err := f.startBeside("settings", "settings", false); !errors.Is(err, gossip.ErrOtherStore) || !strings.Contains(err.Error(), "nodes with SharedStore use it") {
		t.Errorf("start a node without SharedStore: got %v, want ErrOtherStore with the setting", err)
	}
	f.database.kill()
	f.wantRefusal("connection refused")
}

// testRestore goes back to a dump, which undoes a write and a deletion.
func testRestore(t *testing.T, f *fleet) {
	need(t, "pg_dump", "psql")
	p := f.startOne()
	check(t, errors.Join(f.write(p, "color", "green"), f.write(p, "size", "large")))
	dump, before := backUp(t, f.database.url()), maps.Clone(f.allowed)
	check(t, errors.Join(f.write(p, "color", "red"), f.write(p, "size", ""), f.write(p, "shape", "round")))
	p.stop(t)
	restore(t, f.database.url(), dump)
	f.allowed = before
	f.startOne().stop(t)
}

// testStoreFaults takes a pod through an outage, a full table and damage.
func testStoreFaults(t *testing.T, f *fleet) {
	p := f.startOne()
	check(t, f.write(p, "color", "green"))
	wantReadsOnly := func() {
		t.Helper()
		if err := f.write(p, "size", rand.Text()); err == nil || !strings.Contains(err.Error(), "503") {
			t.Errorf("write while the store fails: got %v, want status 503", err)
		}
		check(t, p.request("GET", "/ready", http.StatusOK, ""))
		check(t, p.request("GET", "/settings/color", http.StatusOK, "green"))
	}
	f.database.kill()
	wantReadsOnly()
	f.database.start(t)
	awaitLong(t, func() error { return f.write(p, "size", "large") })
	p.stop(t)

	p = f.startOne()
	f.database.query(t, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
		CREATE TRIGGER is_full BEFORE INSERT ON grapevine_values EXECUTE FUNCTION refuse()`)
	wantReadsOnly()
	awaitOutput(t, p, "if the shared store is full, enlarge it")
	f.database.query(t, "DROP TRIGGER is_full ON grapevine_values")
	awaitLong(t, func() error { return f.write(p, "size", "small") })
	p.stop(t)

	const damaged = "gossip.by.7.log.076xfr58qsqo01052q4asd.3"
	f.database.query(t, "INSERT INTO grapevine_values VALUES ('settings', '"+damaged+"', 'nonsense')")
	p = f.startOne()
	awaitOutput(t, p, "skipped unreadable persisted entries")
	f.database.query(t, "DELETE FROM grapevine_values WHERE store = 'settings' AND key = '"+damaged+"'")
	p.stop(t)

	f.database.query(t, "UPDATE grapevine_values SET value = 'nonsense' WHERE key = 'gossip.infos'")
	f.wantRefusal("is not a claim")
	f.database.query(t, "DELETE FROM grapevine_values WHERE store = 'settings' AND key = 'gossip.infos'")
	p = f.startOne()
	p.stop(t)
	if got := p.output.String(); strings.Contains(got, "unreadable") {
		t.Errorf("after the deletion of the damaged row, the pod logs:\n%s", got)
	}
}

// testKeys rotates the key, and then starts a pod that still has the old one.
func testKeys(t *testing.T, f *fleet) {
	oldKey, newKey := rand.Text(), rand.Text()
	p := f.startOne("CLUSTER_KEY=" + oldKey)
	for i, keys := range []string{oldKey + " " + newKey, newKey + " " + oldKey, newKey + "\n"} {
		check(t, f.write(p, fmt.Sprint("step-", i), "done"))
		old := p
		p = f.startOne("CLUSTER_KEY=" + keys)
		old.stop(t)
	}
	f.wantRefusal("the peer's key is not in this node's keyring", "CLUSTER_KEY="+oldKey)
	p.stop(t)
}

// testMove replaces nodes that have a store each with pods that share one, and then goes back.
func testMove(t *testing.T, f *fleet) {
	var old []*grapevine.Node
	for _, name := range []string{"a", "b"} {
		node, err := f.startBeside("settings", "settings/"+name, false)
		check(t, err)
		check(t, node.Put(patient(t), "setting:"+name, []byte("old"), &gossip.WriteOptions{Stored: true, Replicas: len(old)}))
		old, f.allowed[name] = append(old, node), []string{"old"}
	}
	if _, err := f.startBeside("settings", "settings/a", true); !errors.Is(err, gossip.ErrOtherStore) || !strings.Contains(err.Error(), "a node without SharedStore has used it") {
		t.Errorf("share the store of a node: got %v, want ErrOtherStore with the remedy", err)
	}
	for _, node := range old {
		f.setPods(append(f.pods, f.startOne()))
		check(t, node.Shutdown(patient(t)))
	}
	check(t, f.write(f.pods[0], "c", "new"))
	f.signal(syscall.SIGTERM)
	f.database.query(t, "DELETE FROM grapevine_values WHERE store LIKE 'settings/%'")
	p := f.startOne()

	back, err := f.startBeside("settings", "settings/c", false)
	check(t, err)
	for key := range f.allowed {
		_, err := back.WaitFor(patient(t), "setting:"+key, func(gossip.Info) bool { return true })
		check(t, err)
	}
	p.stop(t)
}

// copyEntries copies all entries into another cluster, and corrects the timestamps that are in the future.
func copyEntries(ctx context.Context, from, to *grapevine.Node) error {
	err := to.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
		for key, info := range from.Infos("") {
			if now := time.Now(); info.Stamp.After(now) {
				info.Stamp = now
			}
			if !yield(key, info) {
				return
			}
		}
	})
	return errors.Join(err, to.Shutdown(ctx)) // Shutdown fails unless the entries are stored.
}

// testRepair takes both ways that the error of a refused repair names.
func testRepair(t *testing.T, f *fleet) {
	from, err := f.startBeside("mistaken", "mistaken", true)
	check(t, err)
	put := func(node *grapevine.Node, value string, opts gossip.WriteOptions) error {
		opts.Stored = true
		return node.Put(patient(t), "setting:color", []byte(value), &opts)
	}
	check(t, from.Put(patient(t), "setting:size", []byte("large"), nil))
	check(t, put(from, "red", gossip.WriteOptions{Version: time.Now().Add(9 * time.Hour)}))
	if err := put(from, "blue", gossip.WriteOptions{Version: time.Now(), Repair: true}); !errors.Is(err, gossip.ErrConfig) {
		t.Fatalf("repair: got %v, want ErrConfig", err)
	}
	check(t, put(from, "blue", gossip.WriteOptions{}))

	to, err := f.startBeside("settings", "settings", true)
	check(t, err)
	check(t, copyEntries(patient(t), from, to))
	f.allowed = map[string][]string{"color": {"blue"}, "size": {"large"}}
	p := f.startOne()
	node, err := f.startBeside("settings", "settings", true)
	check(t, err)
	check(t, put(node, "green", gossip.WriteOptions{Version: time.Now()}))
	eventually(t, func() error { return p.request("GET", "/settings/color", http.StatusOK, "green") })
}
