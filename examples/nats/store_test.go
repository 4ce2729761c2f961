package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/redis/go-redis/v9"
)

// TestStore runs the suite with all stores in one Redis, where each is named after its directory. Each outage and each crash
// is a SIGKILL.
func TestStore(t *testing.T) {
	needRedis(t)
	servers := make(map[*testing.T]*redisServer) // one for each case, so that a restart has little to load
	hashes := make(map[string]string)            // by directory, for the stores that a crash has moved
	open := func(t *testing.T, dir string) storage.Store {
		if servers[t] == nil {
			servers[t] = startRedis(t, t.TempDir())
		}
		servers[t].start(t)
		client := connectRedis(t, "unix", conformance.Proxy(t, servers[t].socket))
		return NewStore(client.WithTimeout(15*time.Second), cmp.Or(hashes[dir], dir)) // the suite allows 30 s for a dead connection
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Open: open,
		Reopen: func(t *testing.T, s storage.Store, dir string) storage.Store {
			check(t, s.(*Store).client.(*redis.Client).Close())
			return open(t, dir)
		},
		Crash: func(t *testing.T, s storage.Store, _, image string) storage.Store {
			crashed, data := servers[t], t.TempDir()
			crashed.kill()
			check(t, os.CopyFS(data, os.DirFS(crashed.dir)))
			servers[t] = startRedis(t, data) // has another socket, so the old store cannot reach it
			hashes[image] = s.(*Store).hash
			return open(t, image)
		},
		Second: func(t *testing.T, dir string) (storage.Store, error) { return open(t, dir), nil },
		Waiting: func(t *testing.T, dir string) storage.Store {
			return NewStore(connectRedis(t, "tcp", listenSilently(t).Addr().String()), dir)
		},
		Failing: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir)
			check(t, s.Put(t.Context(), "key", []byte("value")))
			check(t, s.(*Store).client.(*redis.Client).Do(t.Context(), "ACL", "SETUSER", "default", "-@all").Err()) // revokes all rights
			return s
		},
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			s := open(t, dir)
			server := servers[t]
			return s, func(failing bool) {
				if failing {
					server.kill()
				} else {
					server.start(t)
				}
			}
		},
		Timeout: 5 * patience,
	})
}

// wantValue checks the value of key. An empty want stands for a missing key.
func wantValue(t *testing.T, s *Store, key, want string) {
	t.Helper()
	got, err := s.Get(patient(t), key)
	if want == "" && errors.Is(err, storage.ErrNotFound) {
		return
	}
	if err != nil || string(got) != want {
		t.Errorf("Get(%q) = %q, %v, want %q", key, got, err, want)
	}
}

// set puts value under "key", or deletes that key if value is empty.
func set(ctx context.Context, s *Store, value string) error {
	if value == "" {
		return s.Delete(ctx, "key")
	}
	return s.Put(ctx, "key", []byte(value))
}

// A delay holds back the first request for "key" after it is armed.
type delay struct {
	armed                      atomic.Bool
	caught, released, answered chan struct{}
}

func (d *delay) newTap() tap {
	var isHeld atomic.Bool
	return func(data []byte, isRequest bool) {
		if isRequest && bytes.Contains(data, []byte("value:key")) && d.armed.Swap(false) {
			isHeld.Store(true)
			close(d.caught)
			<-d.released
		}
		if !isRequest && isHeld.Swap(false) {
			close(d.answered)
		}
	}
}

// TestLateWrites lets a canceled write reach Redis after a later write of the same key has succeeded.
func TestLateWrites(t *testing.T) {
	server := startRedis(t, t.TempDir())
	for _, c := range []struct {
		name            string
		old, late, next string // as for set; an empty old leaves the store unused
	}{
		{name: "put after put", old: "old", late: "late", next: "next"},
		{name: "put after delete", old: "old", late: "late"},
		{name: "delete after put", old: "old", next: "next"},
		{name: "first put after put", late: "late", next: "next"},
		{name: "first put after delete", late: "late"},
		{name: "first delete after put", next: "next"},
	} {
		for _, by := range []string{"the same process", "the next process", "the next process on an empty Redis"} {
			t.Run(c.name+" by "+by, func(t *testing.T) {
				ctx := patient(t)
				d := &delay{caught: make(chan struct{}), released: make(chan struct{}), answered: make(chan struct{})}
				s := NewStore(connectRedis(t, "tcp", startProxy(t, "unix", server.socket, d.newTap)), t.Name())
				if c.old != "" {
					check(t, set(ctx, s, c.old))
				}

				d.armed.Store(true)
				canceled, cancel := context.WithCancel(ctx)
				go func() {
					<-d.caught
					cancel()
				}()
				if err := set(canceled, s, c.late); !errors.Is(err, context.Canceled) {
					t.Fatalf("the delayed write returned %v, want context.Canceled", err)
				}

				if by != "the same process" {
					s = NewStore(server.connect(t), t.Name())
				}
				if by == "the next process on an empty Redis" { // a counter would reach the late write's version again
					check(t, s.client.Del(ctx, s.hash).Err())
				}
				check(t, set(ctx, s, c.next))
				close(d.released)
				select {
				case <-d.answered:
				case <-ctx.Done():
					t.Fatal("Redis has not answered the late write")
				}
				wantValue(t, s, "key", c.next)
			})
		}
	}
}

// requestCounter counts the scripts that a store runs.
type requestCounter struct {
	redis.Cmdable
	evals   atomic.Int64
	repeats int // how often to send each script again, as the client does when it has lost a reply
}

func (c *requestCounter) Eval(ctx context.Context, script string, keys []string, args ...any) *redis.Cmd {
	c.evals.Add(1)
	for range c.repeats {
		c.Cmdable.Eval(ctx, script, keys, args...)
	}
	return c.Cmdable.Eval(ctx, script, keys, args...)
}

// TestWritesDoNotConflict checks that each write takes one request, so that none can starve.
func TestWritesDoNotConflict(t *testing.T) {
	server := startRedis(t, t.TempDir())
	for repeats := range 2 {
		const writers, writes = 8, 10
		ctx := patient(t)
		client := &requestCounter{Cmdable: server.connect(t), repeats: repeats}
		s := NewStore(client, fmt.Sprint("node", repeats))
		var wg sync.WaitGroup
		for i := range writers {
			wg.Go(func() {
				for range writes {
					if err := s.Put(ctx, fmt.Sprint(i), nil); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if got := client.evals.Load(); got != writers*writes {
			t.Errorf("with %d repeats, %d concurrent writes took %d requests", repeats, writers*writes, got)
		}
	}
}

func TestStoresShareRedis(t *testing.T) {
	client := startRedis(t, t.TempDir()).connect(t)
	a, b := NewStore(client, "a"), NewStore(client, "b")
	check(t, set(patient(t), a, "of a"))
	wantValue(t, b, "key", "")
	wantValue(t, a, "version", "")
	check(t, set(patient(t), b, ""))
	wantValue(t, a, "key", "of a")
}

// TestFullRedis checks that a write at the memory limit fails cleanly, and that a node can still delete keys to make room.
func TestFullRedis(t *testing.T) {
	ctx := patient(t)
	client := startRedis(t, t.TempDir()).connect(t)
	s := NewStore(client, "node")
	check(t, set(ctx, s, "old"))
	check(t, client.ConfigSet(ctx, "maxmemory", "1").Err())
	if err := set(ctx, s, "new"); err == nil {
		t.Error("Put has succeeded on a full Redis")
	}
	wantValue(t, s, "key", "old")
	check(t, set(ctx, s, ""))
	wantValue(t, s, "key", "")
}

// TestStoredFormat pins the fields of the hash, which stores of other versions have written and will read.
func TestStoredFormat(t *testing.T) {
	ctx := patient(t)
	client := startRedis(t, t.TempDir()).connect(t)
	check(t, client.HSet(ctx, "node", "version", "old", "value:none", "kept").Err())
	s := NewStore(client, "node")
	wantValue(t, s, "none", "kept")
	check(t, set(ctx, s, "new"))
	got, err := client.HGetAll(ctx, "node").Result()
	check(t, err)
	if want := map[string]string{"version": s.version, "value:none": "kept", "value:key": "new"}; !maps.Equal(got, want) {
		t.Errorf("the hash is %q, want %q", got, want)
	}
}

// TestRedisPermissions checks the permissions that the README lists.
func TestRedisPermissions(t *testing.T) {
	ctx := patient(t)
	server := startRedis(t, t.TempDir())
	check(t, server.connect(t).Do(ctx, "ACL", "SETUSER", "u", "on", ">p", "~node", "+eval", "+hget", "+hset", "+hdel", "+select").Err())
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: server.socket, Username: "u", Password: "p", DB: 1, ReadTimeout: patience})
	defer client.Close()
	s := NewStore(client, "node")
	for _, value := range []string{"value", ""} {
		check(t, set(ctx, s, value))
		wantValue(t, s, "key", value)
	}
}

// TestErrorsNameTheHash checks that an operator can find the Redis key that an error is about.
func TestErrorsNameTheHash(t *testing.T) {
	ctx := patient(t)
	client := startRedis(t, t.TempDir()).connect(t)
	check(t, client.Set(ctx, "taken", "not a hash", 0).Err())
	s := NewStore(client, "taken")
	_, err := s.Get(ctx, "key")
	for _, err := range []error{err, s.Put(ctx, "key", nil), s.Delete(ctx, "key")} {
		if text := fmt.Sprint(err); !strings.Contains(text, `"taken"`) || !strings.Contains(text, "WRONGTYPE") {
			t.Errorf("got %v, want the hash and WRONGTYPE", err)
		}
	}
}

func TestGetWhileLoading(t *testing.T) {
	ctx := patient(t)
	server := startRedis(t, t.TempDir())
	s := NewStore(server.connect(t), "node")
	check(t, s.client.Eval(ctx, `for i = 1, 200000 do redis.call('INCR', 'filler') end return 0`, nil).Err())
	check(t, set(ctx, s, "value"))
	server.kill()
	server.launch(t, "--key-load-delay", "300") // in microseconds for each command, so loading takes a minute

	eventually(t, func() error {
		value, err := s.Get(t.Context(), "key")
		if errors.Is(err, storage.ErrNotFound) {
			t.Fatalf("Get = %v while Redis is loading", err)
		}
		if !redis.IsLoadingError(err) {
			return fmt.Errorf("Get = %q, %v, want the error LOADING", value, err)
		}
		return nil
	})
}
