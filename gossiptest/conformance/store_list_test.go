package conformance_test

import (
	"context"
	"encoding/base64"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// listing is a store with another List.
func listing(list func(ctx context.Context, s baseStore, prefix string) ([]string, error)) breakStore {
	return func(d *baseDisk) brokenStore {
		s := baseStore{d}
		return brokenStore{baseStore: s, list: func(ctx context.Context, prefix string) ([]string, error) { return list(ctx, s, prefix) }}
	}
}

// matching is a store whose List has another test for a prefix.
func matching(matches func(key, prefix string) bool) breakStore {
	return listing(func(_ context.Context, s baseStore, prefix string) ([]string, error) {
		return s.disk.keys(func(key string) bool { return matches(key, prefix) }), nil
	})
}

// withWildcard is a store that takes one character of a prefix for the given regular expression.
func withWildcard(char, meaning string) breakStore {
	return listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
		if !strings.Contains(prefix, char) {
			return s.List(ctx, prefix)
		}
		pattern, err := regexp.Compile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(prefix), regexp.QuoteMeta(char), meaning))
		if err != nil {
			return nil, err
		}
		return s.disk.keys(pattern.MatchString), nil
	})
}

// editing is a store that changes the result of a correct List.
func editing(edit func(d *baseDisk, keys []string) []string) breakStore {
	return listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
		keys, err := s.List(ctx, prefix)
		return edit(s.disk, keys), err
	})
}

func firstPage(size int) breakStore {
	return editing(func(_ *baseDisk, keys []string) []string { return keys[:min(len(keys), size)] })
}

// A pager describes a List that reads pages of 500 keys. The zero value is correct.
type pager struct {
	countsRows   bool // a page begins at an offset, and not after the last key
	stopsIfEmpty bool // a page without a matching key is taken for the last
	hidesCancel  bool // a context that is done ends the List without an error
}

func (p pager) list(ctx context.Context, s baseStore, prefix string) ([]string, error) {
	var keys []string
	for offset, from := 0, ""; ; {
		rest, err := s.List(ctx, "")
		if err != nil && p.hidesCancel && offset > 0 {
			return keys, nil
		} else if err != nil {
			return nil, err
		}
		if !p.countsRows {
			offset, _ = slices.BinarySearch(rest, from)
		}
		page := rest[min(offset, len(rest)):min(offset+500, len(rest))]
		if len(page) == 0 {
			return keys, nil
		}
		offset, from = offset+len(page), page[len(page)-1]+"\x00"
		page = slices.DeleteFunc(page, func(key string) bool { return !strings.HasPrefix(key, prefix) })
		if len(page) == 0 && p.stopsIfEmpty {
			return keys, nil
		}
		keys = append(keys, page...)
		pause()
	}
}

// hidingFailure is a store whose List returns no keys instead of an error.
var hidingFailure = listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
	keys, _ := s.List(ctx, prefix)
	return keys, nil
})

// indexing is a store that lists from an index in memory, which is initially empty.
func indexing(forgetsDeleted bool) breakStore {
	return func(d *baseDisk) brokenStore {
		s, index := baseStore{d}, baseStore{&baseDisk{values: map[string][]byte{}}}
		return brokenStore{baseStore: s, list: index.List,
			put: func(ctx context.Context, key string, value []byte) error {
				return errors.Join(s.Put(ctx, key, value), index.Put(ctx, key, nil))
			},
			del: func(ctx context.Context, key string) error {
				if forgetsDeleted {
					index.disk.remove(key)
				}
				return s.Delete(ctx, key)
			}}
	}
}

const (
	includesRule = "List must include each key"
	omitsRule    = "It must omit each key"
	prefixRule   = "It must match the prefix"
	pagesRule    = "List must return all matching keys"
	completeRule = "If it cannot complete"
)

// A brokenList is a broken store, and the beginning of the rule that its case must quote.
type brokenList struct {
	caughtBy, how, rule string
	store               breakStore
}

var brokenLists = []brokenList{
	{"list", "returns nothing", includesRule, firstPage(0)},
	{"list", "fails without a match", "An empty result", listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
		if keys, err := s.List(ctx, prefix); len(keys) > 0 {
			return keys, err
		}
		return nil, errBroken
	})},
	{"list", "includes deleted keys", omitsRule, indexing(false)},
	{"list", "omits empty values", includesRule, editing(func(d *baseDisk, keys []string) []string {
		return slices.DeleteFunc(keys, func(key string) bool { value, _ := d.read(key); return len(value) == 0 })
	})},
	{"list", "includes the parts of a large value", omitsRule, inParts(func() {})},
	{"list", "lags by one call", includesRule, func(d *baseDisk) brokenStore {
		var last []string
		return editing(func(_ *baseDisk, keys []string) []string { keys, last = last, keys; return keys })(d)
	}},

	{"list-prefixes", "takes a percent sign for a wildcard", prefixRule, withWildcard("%", ".*")},
	{"list-prefixes", "takes an underscore for a wildcard", prefixRule, withWildcard("_", ".")},
	{"list-prefixes", "takes an asterisk for a wildcard", prefixRule, withWildcard("*", ".*")},
	{"list-prefixes", "takes a question mark for a wildcard", prefixRule, withWildcard("?", ".")},
	{"list-prefixes", "takes a dot for a wildcard", prefixRule, withWildcard(".", ".")},
	{"list-prefixes", "takes a bracket for a class", prefixRule, withWildcard("[", "[")},
	{"list-prefixes", "takes a backslash for an escape", prefixRule, withWildcard(`\`, "")},
	{"list-prefixes", "ignores the prefix", prefixRule, matching(func(string, string) bool { return true })},
	{"list-prefixes", "finds the prefix anywhere", prefixRule, matching(strings.Contains)},
	{"list-prefixes", "returns nothing for the empty prefix", prefixRule, matching(func(key, prefix string) bool {
		return prefix != "" && strings.HasPrefix(key, prefix)
	})},
	{"list-prefixes", "omits the prefix itself", prefixRule, matching(func(key, prefix string) bool {
		return key != prefix && strings.HasPrefix(key, prefix)
	})},
	{"list-prefixes", "ignores case", prefixRule, matching(func(key, prefix string) bool {
		return len(key) >= len(prefix) && strings.EqualFold(key[:len(prefix)], prefix)
	})},
	{"list-prefixes", "ignores accents", prefixRule, matching(func(key, prefix string) bool {
		return strings.HasPrefix(key, prefix) || strings.HasPrefix(strings.ReplaceAll(key, "é", "e"), prefix)
	})},
	{"list-prefixes", "ignores trailing spaces", prefixRule, matching(func(key, prefix string) bool {
		return strings.HasPrefix(key, strings.TrimRight(prefix, " "))
	})},
	{"list-prefixes", "ends the prefix at a zero byte", prefixRule, matching(func(key, prefix string) bool {
		prefix, _, _ = strings.Cut(prefix, "\x00")
		return strings.HasPrefix(key, prefix)
	})},
	{"list-prefixes", "appends 0xff for an upper bound", prefixRule, matching(func(key, prefix string) bool {
		return prefix == "" || prefix <= key && key < prefix+"\xff"
	})},
	{"list-prefixes", "lets its upper bound overflow", prefixRule, matching(func(key, prefix string) bool {
		n := len(prefix) - 1
		return n < 0 || prefix <= key && key < prefix[:n]+string([]byte{prefix[n] + 1})
	})},
	{"list-prefixes", "stops at a delimiter", prefixRule, matching(func(key, prefix string) bool {
		rest, ok := strings.CutPrefix(key, prefix)
		return ok && !strings.Contains(rest, "/")
	})},
	{"list-prefixes", "encodes keys in base64", prefixRule, matching(func(key, prefix string) bool {
		return strings.HasPrefix(base64.RawURLEncoding.EncodeToString([]byte(key)), base64.RawURLEncoding.EncodeToString([]byte(prefix)))
	})},
	{"list-prefixes", "returns the last element of a path", prefixRule, editing(func(_ *baseDisk, keys []string) []string {
		for i, key := range keys {
			_, keys[i] = path.Split(key)
		}
		return keys
	})},
	{"list-prefixes", "includes a key of its own", prefixRule, func(d *baseDisk) brokenStore {
		d.write("version", nil)
		return brokenStore{baseStore: baseStore{d}}
	}},

	{"list-many", "returns a page of 1,000 keys", pagesRule, firstPage(1000)},
	{"list-many", "returns a page of 1 MB", pagesRule, editing(func(d *baseDisk, keys []string) []string {
		size := 0
		return slices.DeleteFunc(keys, func(key string) bool {
			value, _ := d.read(key)
			size += len(value)
			return size-len(value) > 1e6
		})
	})},
	{"list-many", "stops at an empty page", pagesRule, listing(pager{stopsIfEmpty: true}.list)},
	{"list-many", "pages by offset", includesRule, listing(pager{countsRows: true}.list)},
	{"list-many", "returns the pages so far when it is canceled", completeRule, listing(pager{hidesCancel: true}.list)},
	{"list-many", "returns the keys so far at its deadline", completeRule, listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
		keys, err := s.List(context.Background(), prefix)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < time.Millisecond {
			return keys[:len(keys)/2], err
		}
		time.Sleep(time.Millisecond)
		return keys, err
	})},
	{"list-many", "omits a key that is replaced meanwhile", includesRule, listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
		before := s.disk.image()
		pause()
		keys, err := s.List(ctx, prefix)
		return slices.DeleteFunc(keys, func(key string) bool {
			value, _ := s.disk.read(key)
			return len(value) != len(before.values[key])
		}), err
	})},

	{"returned-bytes", "has one slice for all lists", "The caller owns", func(d *baseDisk) brokenStore {
		var shared []string
		return editing(func(_ *baseDisk, keys []string) []string { shared = append(shared[:0], keys...); return shared })(d)
	}},
	{"ended-context", "lists nothing", "If ctx is already done", hidingFailure},
	{"waiting", "hides the error of the context in List", "If ctx interrupted the call", func(d *baseDisk) brokenStore {
		wait := func(ctx context.Context) error { <-ctx.Done(); return nil }
		s := withStore(baseStore{d}, wait)
		s.list = func(ctx context.Context, _ string) ([]string, error) { return nil, wait(ctx) }
		return s
	}},
	{"failing", "lists nothing", completeRule, func(d *baseDisk) brokenStore {
		s := withStore(baseStore{d}, func(context.Context) error { return errBroken })
		s.list = baseStore{d}.List
		return s
	}},
	{"outage", "lists nothing", completeRule, hidingFailure},
	{"outage", "keeps the first error of List", "A failure must not outlast", func(d *baseDisk) brokenStore {
		hasFailed := false
		return listing(func(ctx context.Context, s baseStore, prefix string) ([]string, error) {
			keys, err := s.List(ctx, prefix)
			hasFailed = hasFailed || err != nil
			if hasFailed {
				return nil, errDown
			}
			return keys, nil
		})(d)
	}},
	{"reopen", "does not load its index", includesRule, indexing(true)},
	{"crash-after-put", "does not load its index", includesRule, indexing(true)},
	{"second-process", "lists only its own writes", "A call that starts after", indexing(true)},
}

// brokenListKinds returns brokenLists for TestStoreBroken.
func brokenListKinds() (kinds []brokenStoreKind) {
	for _, b := range brokenLists {
		kinds = append(kinds, brokenStoreKind{b.caughtBy, b.how, b.store})
	}
	return kinds
}

func TestListRulesAreQuoted(t *testing.T) {
	for _, b := range shortrun.Rows(8, brokenLists) {
		t.Run(b.caughtBy+"/"+b.how, func(t *testing.T) {
			err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, b.caughtBy, baseStores(b.store)) })
			wantRule(t, err, b.rule, storeContract)
		})
	}
}

func TestLargePageIsFound(t *testing.T) {
	if testing.Short() {
		t.Skip("-short stores fewer keys")
	}
	err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "list-many", baseStores(firstPage(5000))) })
	wantRule(t, err, pagesRule, storeContract)
}

// TestUnusualListsPass uses what the contract leaves open.
func TestUnusualListsPass(t *testing.T) {
	for how, store := range map[string]breakStore{
		"pages by key": listing(pager{}.list),
		"returns each key twice, in reverse": editing(func(_ *baseDisk, keys []string) []string {
			slices.Reverse(keys)
			return slices.Concat(keys, keys)
		}),
	} {
		if testing.Short() && how != "pages by key" {
			continue
		}
		h := baseStores(store)
		for _, c := range conformance.StoreCases(h) {
			if !strings.HasPrefix(c.Name, "list") && c.Name != "returned-bytes" {
				continue
			}
			if err := inBubble(t, func(t *testing.T) error { return c.Run(t, h) }); err != nil {
				t.Errorf("for a store that %s: %v", how, err)
			}
		}
	}
}
