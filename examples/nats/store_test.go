package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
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

// wantKeys checks that s has exactly the given keys, which are sorted.
func wantKeys(t *testing.T, s *Store, want ...string) {
	t.Helper()
	got, err := s.List(patient(t), "")
	slices.Sort(got)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("List = %q, %v, want %q", got, err, want)
	}
}

// set puts value under "key", or deletes that key if value is empty.
func set(ctx context.Context, s *Store, value string) error {
	if value == "" {
		return s.Delete(ctx, "key")
	}
	return s.Put(ctx, "key", []byte(value))
}

func TestStoresShareRedis(t *testing.T) {
	client := startRedis(t, t.TempDir()).connect(t)
	a, b := NewStore(client, "a"), NewStore(client, "b")
	check(t, set(patient(t), a, "of a"))
	wantValue(t, b, "key", "")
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
	wantKeys(t, s, "key")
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
	wantKeys(t, s, "none")
	check(t, set(ctx, s, "new"))
	got, err := client.HGetAll(ctx, "node").Result()
	check(t, err)
	if want := map[string]string{"version": "old", "value:none": "kept", "value:key": "new"}; !maps.Equal(got, want) {
		t.Errorf("the hash is %q, want %q", got, want)
	}
}

// TestRedisPermissions checks the permissions that the README lists.
func TestRedisPermissions(t *testing.T) {
	ctx := patient(t)
	server := startRedis(t, t.TempDir())
	check(t, server.connect(t).Do(ctx, "ACL", "SETUSER", "u", "on", ">p", "~node", "+eval", "+hget", "+hkeys", "+hset", "+hdel", "+select").Err())
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: server.socket, Username: "u", Password: "p", DB: 1, ReadTimeout: patience})
	defer client.Close()
	s := NewStore(client, "node")
	for _, value := range []string{"value", ""} {
		check(t, set(ctx, s, value))
		wantValue(t, s, "key", value)
	}
	wantKeys(t, s)
}

// TestErrorsNameTheHash checks that an operator can find the Redis key that an error is about.
func TestErrorsNameTheHash(t *testing.T) {
	ctx := patient(t)
	client := startRedis(t, t.TempDir()).connect(t)
	check(t, client.Set(ctx, "taken", "not a hash", 0).Err())
	s := NewStore(client, "taken")
	_, err := s.Get(ctx, "key")
	_, listErr := s.List(ctx, "")
	for _, err := range []error{err, listErr, s.Put(ctx, "key", nil), s.Delete(ctx, "key")} {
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
