package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
)

// startNodes starts nodes as the program does, with the stores that open returns.
func startNodes(t *testing.T, b *broker, open func(name string) storage.Store, names ...string) (nodes []*node) {
	t.Helper()
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	for _, name := range names {
		n, err := startNode(patient(t), b.url(), name, open(name), logger)
		check(t, err)
		n.stop = sync.OnceValue(n.stop)
		t.Cleanup(func() { n.stop() })
		nodes = append(nodes, n)
	}
	return nodes
}

func inMemory(string) storage.Store { return new(storage.Memory) }

// TestBrokerOutages logs how long the nodes take to agree after the broker has returned.
func TestBrokerOutages(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup // unlike t.Parallel, is not limited by the number of CPUs
	defer wg.Wait()
	for _, outage := range []time.Duration{0, 15 * time.Second, 100 * time.Second} {
		for _, data := range []string{"kept", "lost"} {
			wg.Go(func() {
				t.Run(fmt.Sprintf("%v, data %s", outage, data), func(t *testing.T) {
					if outage > 0 && testing.Short() {
						t.Skip("the outage is long")
					}
					testBrokerOutage(t, outage, data == "lost")
				})
			})
		}
	}
}

func testBrokerOutage(t *testing.T, outage time.Duration, losesData bool) {
	b := startBroker(t)
	nodes := startNodes(t, b, inMemory, "a", "b", "c")
	check(t, greet(patient(t), io.Discard, nodes, "before"))
	check(t, agree(patient(t), io.Discard, nodes, "before"))

	b.stop()
	if losesData {
		check(t, os.RemoveAll(b.dir))
	}
	check(t, greet(patient(t), io.Discard, nodes, "during"))
	time.Sleep(outage)
	eventually(t, b.start)
	start := time.Now()
	check(t, agree(patient(t), io.Discard, nodes, "during"))
	t.Logf("the nodes agree after %v", time.Since(start).Round(time.Millisecond))

	nodes = append(nodes, startNodes(t, b, inMemory, "newcomer")...)
	check(t, greet(patient(t), io.Discard, nodes, "after"))
	check(t, agree(patient(t), io.Discard, nodes, "after"))
}

// TestDuplicateName checks that one of two processes with the same name stops, and that the other stays in the cluster.
func TestDuplicateName(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	nodes := startNodes(t, b, inMemory, "a", "b", "c")
	check(t, greet(patient(t), io.Discard, nodes, "before"))
	check(t, agree(patient(t), io.Discard, nodes, "before"))

	twin := startNodes(t, b, inMemory, "a")[0]
	yielder := twin
	select {
	case <-twin.Done():
	case <-nodes[0].Done(): // on a busy machine, the first may look like the later one
		yielder = nodes[0]
		nodes[0] = twin
	case <-patient(t).Done():
		t.Fatal("both processes are still running")
	}
	if err := yielder.stop(); !errors.Is(err, gossip.ErrDuplicateNodeID) {
		t.Errorf("the node has stopped with %v, want ErrDuplicateNodeID", err)
	}
	check(t, greet(patient(t), io.Discard, nodes, "after"))
	check(t, agree(patient(t), io.Discard, nodes, "after"))
}

// TestKilledRedis kills Redis while the nodes write, once with nodes that continue, and once with nodes that restart.
func TestKilledRedis(t *testing.T) {
	server := startRedis(t, t.TempDir())
	b := startBroker(t)
	inRedis := func(name string) storage.Store { return NewStore(server.connect(t), name) }
	nodes := startNodes(t, b, inRedis, "a", "b", "c")

	var stored sync.Map // the keys of the acknowledged writes, and their nodes' indexes
	writeUntilKill := func(round int) {
		ctx, cancel := context.WithCancel(patient(t))
		var writers, warm sync.WaitGroup
		for i, n := range nodes {
			warm.Add(1)
			isWarm := sync.OnceFunc(warm.Done)
			writers.Go(func() {
				defer isWarm()
				for count := 0; ctx.Err() == nil; {
					key := fmt.Sprint("greeting:", round, "-", n.name, "-", count)
					if n.Put(ctx, key, []byte(key), &gossip.WriteOptions{Stored: true}) != nil {
						continue
					}
					stored.Store(key, i)
					count++
					if count == 20 {
						isWarm()
					}
				}
			})
		}
		warm.Wait()
		server.kill()
		if ctx.Err() != nil {
			t.Errorf("in round %d, the nodes have not stored their writes", round)
		}
		cancel()
		writers.Wait()
	}

	writeUntilKill(1)
	server.start(t)
	writeUntilKill(2)
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() { n.stop() }) // without Redis, so that stopping stores nothing more
	}
	stopping.Wait()
	server.start(t)

	// Each node restarts alone, so that it cannot get its entries from another.
	for i, name := range []string{"a", "b", "c"} {
		n := startNodes(t, b, inRedis, name)[0]
		check(t, n.WaitRestored(patient(t)))
		for key, writer := range stored.Range {
			if value, err := n.GetInfo(key.(string)); writer == i && string(value) != key {
				t.Errorf("on node %s, GetInfo(%q) = %q, %v after the restart", name, key, value, err)
			}
		}
		// The other nodes are down, which a broker cannot tell from a partition.
		if err := n.stop(); !errors.Is(err, gossip.ErrTooFewPeers) {
			check(t, err)
		}
	}
}

// TestKeysStayBounded checks that Redis keeps nothing for the keys that a node has replaced.
func TestKeysStayBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("a node deletes a key a minute after it has replaced it")
	}
	t.Parallel()
	const writes, most = 1000, 100
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	client := startRedis(t, t.TempDir()).connect(t)
	n := startNodes(t, startBroker(t), func(name string) storage.Store { return NewStore(client, name) }, "a")[0]
	for i := range writes {
		check(t, n.Put(ctx, "greeting:a", fmt.Append(nil, i), &gossip.WriteOptions{Stored: true}))
	}

	for ; ; time.Sleep(time.Second) {
		keys, err := client.DBSize(t.Context()).Result()
		check(t, err)
		fields, err := client.HLen(t.Context(), "a").Result()
		check(t, err)
		if keys+fields <= most {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("after %d stored writes, Redis still has %d keys and fields, want at most %d", writes, keys+fields, most)
		}
	}
}
