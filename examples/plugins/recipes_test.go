//go:build unix

package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"
)

// A recipe has the pieces of code in two cells of a row of the table "Listing keys" in docs/plugins.md.
type recipe struct{ list, needs []string }

// readRecipes returns the rows of the table, by database.
func readRecipes(t *testing.T) map[string]recipe {
	if _, err := os.Stat("../../.ci/modules"); err != nil {
		t.Skip("a copy of this directory has no manual")
	}
	page, err := os.ReadFile("../../docs/plugins.md")
	check(t, err)
	_, section, _ := strings.Cut(string(page), "### Listing keys\n")
	_, table, _ := strings.Cut(section, "---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	code := func(cell string) (pieces []string) {
		for _, match := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
			pieces = append(pieces, match[1])
		}
		return pieces
	}
	recipes := make(map[string]recipe)
	for row := range strings.SplitSeq(table, "\n") {
		cells := strings.Split(strings.Trim(row, "| "), " | ")
		if len(cells) != 4 {
			t.Fatalf("the row %q has %d cells, want 4", row, len(cells))
		}
		recipes[cells[0]] = recipe{list: code(cells[1]), needs: code(cells[2])}
	}
	return recipes
}

// TestRecipes builds a store from the text of each recipe, and checks its keys, values and List against the contract.
func TestRecipes(t *testing.T) {
	recipes := readRecipes(t)
	for database, test := range map[string]func(*testing.T, recipe){
		"PostgreSQL": testPostgresRecipe,
		"SQLite":     testSQLiteRecipe,
		"bbolt":      testBoltRecipe,
		"Redis":      testRedisRecipe,
		"etcd":       testEtcdRecipe,
	} {
		r := recipes[database]
		delete(recipes, database)
		t.Run(database, func(t *testing.T) {
			if len(r.list) == 0 {
				t.Fatal("the table has no code for this database")
			}
			test(t, r)
		})
	}
	for database := range recipes {
		if database != "MySQL" && database != "S3, GCS" { // the page says that these are not checked
			t.Errorf("the recipe for %s has no test", database)
		}
	}
}

// testRecipe runs the cases of the suite that concern a recipe, apart from the omitted ones. The function open gets a name that is
// new in the test.
func testRecipe(t *testing.T, open func(t *testing.T, name string) storage.Store, omitted ...string) {
	stores := 0
	h := conformance.StoreHarness{Timeout: 5 * patience, Open: func(t *testing.T, _ string) storage.Store {
		stores++
		return open(t, fmt.Sprint("store", stores))
	}}
	cases := conformance.StoreCases(h)
	for _, name := range []string{"values", "keys", "keys-differ", "large", "too-long", "list", "list-prefixes", "list-many"} {
		if slices.Contains(omitted, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			i := slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })
			if i < 0 {
				t.Fatal("the suite has no such case")
			}
			check(t, cases[i].Run(t, h))
		})
	}
}

// withPrefix is the step "and then strings.HasPrefix", if the recipe has it.
func (r recipe) withPrefix(keys []string, prefix string) []string {
	if !slices.Contains(r.list, "strings.HasPrefix") {
		return keys
	}
	return slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

func testPostgresRecipe(t *testing.T, r recipe) {
	addr := startServer(t, kindPostgres).addr
	execSQL(t, openPool(t, addr), "CREATE TABLE grapevine_values (store text, "+r.needs[0]+", PRIMARY KEY (store, key))")
	testRecipe(t, func(t *testing.T, name string) storage.Store {
		s := openStore(t, addr, name)
		return &gossipfake.Store{Base: s, ListFunc: func(ctx context.Context, prefix string) ([]string, error) {
			rows, err := s.pool.Query(ctx, "SELECT key FROM grapevine_values WHERE store = $1 AND "+r.list[0], name, []byte(prefix))
			if err != nil {
				return nil, err
			}
			return pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
				var key []byte
				err := row.Scan(&key)
				return string(key), err
			})
		}}
	})
}

// testSQLiteRecipe uses SQLite's shell, so that this module needs no driver.
func testSQLiteRecipe(t *testing.T, r recipe) {
	need(t, "sqlite3")
	testRecipe(t, func(t *testing.T, name string) storage.Store {
		path := filepath.Join(t.TempDir(), name)
		// query binds a blob to the first parameter of the statement, which must select at most one column, in hexadecimal.
		query := func(ctx context.Context, statement, blob string) (rows []string, err error) {
			cmd := exec.CommandContext(ctx, "sqlite3", "-bail", "-init", os.DevNull, path)
			const script = ".timeout 60000\nPRAGMA synchronous = OFF;\n.parameter set ?1 \"x'%x'\"\n%s;\n"
			cmd.Stdin = strings.NewReader(fmt.Sprintf(script, blob, statement))
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			if err != nil {
				return nil, fmt.Errorf("sqlite3: %w: %.200s", errors.Join(err, ctx.Err()), &stderr)
			}
			for line := range strings.Lines(string(out)) {
				row, err := hex.DecodeString(strings.TrimSpace(line))
				if err != nil {
					return nil, err
				}
				rows = append(rows, string(row))
			}
			return rows, nil
		}
		_, err := query(t.Context(), "CREATE TABLE kv ("+r.needs[0]+", PRIMARY KEY (key))", "")
		check(t, err)
		return &gossipfake.Store{
			GetFunc: func(ctx context.Context, key string) ([]byte, error) {
				rows, err := query(ctx, "SELECT hex(value) FROM kv WHERE key = ?", key)
				if err != nil {
					return nil, err
				}
				if len(rows) == 0 {
					return nil, storage.ErrNotFound
				}
				return []byte(rows[0]), nil
			},
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				_, err := query(ctx, fmt.Sprintf("REPLACE INTO kv VALUES (?, x'%x')", value), key)
				return err
			},
			DeleteFunc: func(ctx context.Context, key string) error {
				_, err := query(ctx, "DELETE FROM kv WHERE key = ?", key)
				return err
			},
			ListFunc: func(ctx context.Context, prefix string) ([]string, error) {
				keys, err := query(ctx, "SELECT hex(key) FROM kv WHERE "+r.list[0], prefix)
				return r.withPrefix(keys, prefix), err
			},
		}
	}, "list-many") // it would start thousands of processes, and the result of a query has no pages
}

// testBoltRecipe checks that the recipe, which is Go code, is the loop of the bbolt store. The tests of that store run the whole suite.
func testBoltRecipe(t *testing.T, r recipe) {
	source, err := os.ReadFile("../boltstore/boltstore.go")
	check(t, err)
	if !strings.Contains(string(source), "\t"+r.list[0]+" {\n") {
		t.Errorf("examples/boltstore has no loop %q", r.list[0])
	}
}

func testRedisRecipe(t *testing.T, r recipe) {
	options, err := redis.ParseURL(startServer(t, kindRedis).url())
	check(t, err)
	options.ReadTimeout, options.WriteTimeout = patience, patience
	client := redis.NewClient(options)
	defer client.Close()
	testRecipe(t, func(_ *testing.T, hash string) storage.Store {
		return &gossipfake.Store{
			GetFunc: func(ctx context.Context, key string) ([]byte, error) {
				value, err := client.HGet(ctx, hash, key).Bytes()
				if errors.Is(err, redis.Nil) {
					return nil, storage.ErrNotFound
				}
				return value, err
			},
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				return client.HSet(ctx, hash, key, value).Err()
			},
			DeleteFunc: func(ctx context.Context, key string) error { return client.HDel(ctx, hash, key).Err() },
			ListFunc: func(ctx context.Context, prefix string) ([]string, error) {
				keys, err := client.Do(ctx, r.list[0], hash).StringSlice()
				return r.withPrefix(keys, prefix), err
			},
		}
	})
}

// An etcdPair is a key and its value in the JSON form of etcd's API.
type etcdPair struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value,omitempty"`
}

// callEtcd calls a method of etcd's service KV through its JSON gateway, so that this module needs no client.
func callEtcd(ctx context.Context, addr, method string, request any) ([]etcdPair, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+addr+"/v3/kv/"+strings.ToLower(method), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %s", method, resp.Status, body)
	}
	var response struct{ KVs []etcdPair }
	err = json.Unmarshal(body, &response)
	return response.KVs, err
}

// prefixRangeEnd is like clientv3.GetPrefixRangeEnd, for a prefix that has a byte other than 0xff.
func prefixRangeEnd(prefix string) string {
	end := []byte(prefix)
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return string(end)
}

func testEtcdRecipe(t *testing.T, r recipe) {
	addr := startServer(t, kindEtcd).addr
	eventually(t, func() error { // etcd listens before it has elected itself
		_, err := callEtcd(patient(t), addr, "Range", etcdPair{Key: []byte("any")})
		return err
	})
	quote := func(key string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(key)) + `"` }
	testRecipe(t, func(_ *testing.T, name string) storage.Store {
		name += "/"
		return &gossipfake.Store{
			GetFunc: func(ctx context.Context, key string) ([]byte, error) {
				pairs, err := callEtcd(ctx, addr, "Range", etcdPair{Key: []byte(name + key)})
				if err != nil {
					return nil, err
				}
				if len(pairs) == 0 {
					return nil, storage.ErrNotFound
				}
				return pairs[0].Value, nil
			},
			PutFunc: func(ctx context.Context, key string, value []byte) error {
				_, err := callEtcd(ctx, addr, "Put", etcdPair{Key: []byte(name + key), Value: value})
				return err
			},
			DeleteFunc: func(ctx context.Context, key string) error {
				_, err := callEtcd(ctx, addr, "DeleteRange", etcdPair{Key: []byte(name + key)})
				return err
			},
			ListFunc: func(ctx context.Context, prefix string) (keys []string, err error) {
				request := strings.NewReplacer("PREFIX", quote(name+prefix), "END", quote(prefixRangeEnd(name+prefix))).Replace(r.list[1])
				pairs, err := callEtcd(ctx, addr, r.list[0], json.RawMessage(request))
				for _, pair := range pairs {
					keys = append(keys, string(pair.Key[len(name):]))
				}
				return keys, err
			},
		}
	})
}
