package conformance_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/storage"
)

// A database is an HTTP server that holds any number of stores.
type database struct {
	mu      sync.Mutex
	values  map[[2]string][]byte // by the name of the store and the key
	rejects bool                 // the clients' credentials are no longer valid

	joinsNames bool // see clientDesign
}

// ServeHTTP serves one call of a store. A Delete without a name applies to all stores.
func (db *database) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	query := r.URL.Query()
	name, key := query.Get("name"), query.Get("key")
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.rejects {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	switch r.Method {
	case http.MethodPut:
		db.values[[2]string{name, key}] = body
	case http.MethodDelete:
		for k := range db.values {
			if k[1] == key && (k[0] == name || name == "") {
				delete(db.values, k)
			}
		}
	default:
		if query.Has("prefix") {
			for k := range db.values {
				rest, ok := strings.CutPrefix(k[0], name)
				if ok && (rest == "" || db.joinsNames) && strings.HasPrefix(rest+k[1], query.Get("prefix")) {
					fmt.Fprintf(w, "%q\n", rest+k[1])
				}
			}
			return
		}
		value, ok := db.values[[2]string{name, key}]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		w.Write(value)
	}
}

// A clientDesign describes a store on a database, and its harness. The zero value is correct.
type clientDesign struct {
	listens string // "unix", or the host of a server with TLS; "" means 127.0.0.1 without TLS

	deletesInAll bool // Delete names no store
	ignoresName  bool // all stores share their keys
	hidesErrors  bool // Get takes a failed request for a missing key
	hidesDenial  bool // Get takes rejected credentials for a missing key
	blamesValue  bool // Get returns ErrDamaged if the body of a response breaks off
	keepsPart    bool // Get returns the part of a body that has arrived
	skipsSame    bool // Put does nothing if its value is that of the last write that has succeeded
	hidesList    bool // List takes a failed request for an empty store
	listsPart    bool // List returns the keys in the part of a body that has arrived
	joinsNames   bool // List puts no separator between the name of the store and the prefix
	keepsDead    bool // a write ignores its context, and so never gives up a dead connection

	reopens bool                                   // the harness has a Reopen
	erases  bool                                   // Open empties the database
	route   func(t *testing.T, addr string) string // nil means conformance.Proxy
}

func directly(_ *testing.T, addr string) string { return addr }

// A clientStore is a client of a database.
type clientStore struct {
	clientDesign
	client    *http.Client
	url, name string

	mu   sync.Mutex // guards last, and so allows one write at a time
	last string     // describes the last write that has succeeded
}

func (s *clientStore) do(ctx context.Context, method string, query url.Values, body []byte) (status int, reply []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, method, s.url+"/?"+query.Encode(), bytes.NewReader(bytes.Clone(body)))
	if err != nil {
		return 0, nil, err
	}
	req.Close = s.hidesErrors || s.hidesList // net/http would repeat a GET that fails on a connection that it has used before
	resp, err := s.client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusForbidden {
		return resp.StatusCode, nil, errors.New(resp.Status)
	}
	reply, err = io.ReadAll(resp.Body)
	return resp.StatusCode, reply, err
}

func (s *clientStore) Get(ctx context.Context, key string) ([]byte, error) {
	status, value, err := s.do(ctx, http.MethodGet, url.Values{"name": {s.name}, "key": {key}}, nil)
	switch {
	case status == http.StatusNotFound || err != nil && s.hidesErrors || status == http.StatusForbidden && s.hidesDenial:
		return nil, storage.ErrNotFound
	case status == http.StatusOK && err != nil && s.blamesValue:
		return nil, storage.ErrDamaged
	case status == http.StatusOK && s.keepsPart:
		return value, nil
	case err != nil:
		return nil, err
	}
	return value, nil
}

func (s *clientStore) Put(ctx context.Context, key string, value []byte) error {
	return s.write(ctx, http.MethodPut, url.Values{"name": {s.name}, "key": {key}}, value)
}

func (s *clientStore) Delete(ctx context.Context, key string) error {
	if s.deletesInAll {
		_, _, err := s.do(ctx, http.MethodDelete, url.Values{"key": {key}}, nil)
		return err
	}
	return s.write(ctx, http.MethodDelete, url.Values{"name": {s.name}, "key": {key}}, nil)
}

func (s *clientStore) List(ctx context.Context, prefix string) ([]string, error) {
	status, reply, err := s.do(ctx, http.MethodGet, url.Values{"name": {s.name}, "prefix": {prefix}}, nil)
	switch {
	case err == nil:
	case status == 0 && s.hidesList:
		return nil, nil
	case status == http.StatusOK && s.listsPart:
		reply = reply[:bytes.LastIndexByte(reply, '\n')+1]
	default:
		return nil, err
	}
	var keys []string
	for line := range strings.Lines(string(reply)) {
		if key, err := strconv.Unquote(strings.TrimSpace(line)); err == nil {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

func (s *clientStore) write(ctx context.Context, method string, query url.Values, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	this := method + query.Encode() + string(value)
	if s.skipsSame && this == s.last {
		return nil
	}
	if s.keepsDead {
		ctx = context.WithoutCancel(ctx)
	}
	_, _, err := s.do(ctx, method, query, value)
	if err == nil {
		s.last = this
	}
	return err
}

// serve starts db, and returns its address and the TLS configuration of its clients, which is nil for plaintext.
func (d clientDesign) serve(t *testing.T, db *database) (network, addr string, config *tls.Config) {
	network, addr = "tcp", net.JoinHostPort(cmp.Or(d.listens, "127.0.0.1"), "0")
	if d.listens == "unix" {
		network, addr = "unix", filepath.Join(socketdir.New(t), "socket")
	}
	l, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	addr = l.Addr().String()
	if network == "tcp" && d.listens != "" {
		_, port, _ := net.SplitHostPort(addr)
		addr = net.JoinHostPort(d.listens, port)
		only := &x509.Certificate{DNSNames: []string{d.listens}}
		if ip := net.ParseIP(d.listens); ip != nil {
			only = &x509.Certificate{IPAddresses: []net.IP{ip}}
		}
		config = testca.New(t).Mutual(t, only)
		l = tls.NewListener(l, config)
	}
	server := &http.Server{Handler: db, ErrorLog: log.New(io.Discard, "", 0)}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return network, addr, config
}

// harness starts a database, and returns a harness whose stores use it.
func (d clientDesign) harness(t *testing.T) conformance.StoreHarness {
	db := &database{joinsNames: d.joinsNames, values: make(map[[2]string][]byte)}
	network, server, config := d.serve(t, db)
	if d.route == nil {
		d.route = conformance.Proxy
	}
	connect := func(t *testing.T, dir string) storage.Store {
		addr, connections := d.route(t, server), &http.Transport{TLSClientConfig: config}
		t.Cleanup(connections.CloseIdleConnections)
		s := &clientStore{clientDesign: d, client: &http.Client{Transport: connections}, url: "http://" + addr, name: dir}
		if config != nil {
			s.url = "https://" + addr
		}
		if network == "unix" {
			s.url = "http://database"
			connections.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", addr)
			}
		}
		if d.ignoresName {
			s.name = "node"
		}
		return s
	}
	h := conformance.StoreHarness{Open: func(t *testing.T, dir string) storage.Store {
		if d.erases {
			db.mu.Lock()
			clear(db.values)
			db.mu.Unlock()
		}
		return connect(t, dir)
	}}
	h.Failing = func(t *testing.T, dir string) storage.Store {
		s := connect(t, dir)
		if err := s.Put(t.Context(), "key", []byte("value")); err != nil {
			t.Fatal(err)
		}
		db.mu.Lock()
		defer db.mu.Unlock()
		db.rejects = true
		return s
	}
	if d.reopens {
		h.Reopen = func(t *testing.T, _ storage.Store, dir string) storage.Store { return connect(t, dir) }
	}
	return h
}

func (d clientDesign) run(t *testing.T, name string) error {
	return runStoreCase(t, name, d.harness(t))
}

// reportStoreCase returns the advice of the named case, and what it has not checked.
func reportStoreCase(t *testing.T, name string, h conformance.StoreHarness) (report string, err error) {
	cases := conformance.StoreCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Report(t, h)
}

// withFlaky gives h a Flaky that opens a store in the same database, and never makes it fail.
func withFlaky(h conformance.StoreHarness) conformance.StoreHarness {
	h.Flaky = func(t *testing.T, dir string) (storage.Store, func(bool)) { return h.Open(t, dir), func(bool) {} }
	return h
}

// overlapping calls f with a function that acts like t.Run, but does not wait. Unlike with t.Parallel, all waits overlap.
func overlapping(t *testing.T, f func(run func(name string, test func(*testing.T)))) {
	var wg sync.WaitGroup
	f(func(name string, test func(*testing.T)) { wg.Go(func() { t.Run(name, test) }) })
	wg.Wait()
}

func TestStoresWithAServer(t *testing.T) {
	const separate = "One store must then neither change nor list"
	overlapping(t, func(run func(string, func(*testing.T))) {
		for _, tt := range shortrun.Rows(5, []struct {
			name, how string
			design    clientDesign
			rule      string // "" if the store must pass, and the case must use the proxy
		}{
			{"failing", "is correct", clientDesign{}, ""},
			{"failing", "takes rejected credentials for a missing key", clientDesign{hidesDenial: true}, "If it cannot tell"},
			{"separate", "is correct", clientDesign{reopens: true}, ""},
			{"separate", "deletes in all stores", clientDesign{deletesInAll: true}, separate},
			{"separate", "ignores its name", clientDesign{ignoresName: true}, separate},
			{"separate", "lists the keys of a store with a longer name", clientDesign{joinsNames: true}, separate},
			{"lost-connection", "is correct, with TLS for an IP address", clientDesign{listens: "127.0.0.1"}, ""},
			{"lost-connection", "is correct, on a Unix socket", clientDesign{listens: "unix"}, ""},
			{"lost-connection", "takes an error for an empty list", clientDesign{hidesList: true}, completeRule},
			{"lost-connection", "lists a part of a response", clientDesign{listsPart: true}, completeRule},
			{"lost-connection", "is correct", clientDesign{}, ""},
			{"lost-connection", "is correct, with TLS", clientDesign{listens: "localhost"}, ""},
			{"lost-connection", "takes an error for a missing key", clientDesign{hidesErrors: true}, "If it cannot tell"},
			{"lost-connection", "skips a write of the previous value", clientDesign{skipsSame: true}, "A call that starts after a Put"},
		}) {
			run(tt.name+"/"+tt.how, func(t *testing.T) {
				report, err := reportStoreCase(t, tt.name, tt.design.harness(t))
				if tt.rule != "" {
					wantRule(t, err, tt.rule, storeContract)
				} else if err != nil || strings.Contains(report, "conformance.Proxy") || strings.Contains(report, "not applicable") {
					t.Errorf("the case returned %v, and reports:\n%s", err, report)
				}
			})
		}
	})
}

// TestResponseCutShort uses stores that handle the loss of a whole response correctly.
func TestResponseCutShort(t *testing.T) {
	overlapping(t, func(run func(string, func(*testing.T))) {
		for how, design := range map[string]clientDesign{
			"reports damage":                   {blamesValue: true},
			"reports damage, with TLS":         {blamesValue: true, listens: "localhost"},
			"returns a part, on a Unix socket": {keepsPart: true, listens: "unix"},
		} {
			run(how, func(t *testing.T) {
				err := design.run(t, "lost-connection")
				wantRule(t, err, "If it cannot tell", storeContract)
				if want := "after the response to a Get was cut short: "; !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("the case returned %v, want an error with %q", err, want)
				}
			})
		}
	})
}

// lagging returns a store with a cache that has a key's value for 200 ms after a Put, and learns of any Delete immediately.
func lagging(s storage.Store) storage.Store {
	var last []byte
	var written time.Time
	return &gossipfake.Store{Base: s,
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			last, written = value, time.Now()
			return s.Put(ctx, key, value)
		},
		GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			value, err := s.Get(ctx, key)
			if err == nil && time.Since(written) < 200*time.Millisecond {
				return last, nil
			}
			return value, err
		}}
}

// TestSeparateWithoutProxy uses harnesses that were written before Proxy, and so may reuse the name of a store.
func TestSeparateWithoutProxy(t *testing.T) {
	var shared storage.Memory
	cached := withFlaky(conformance.StoreHarness{Open: func(*testing.T, string) storage.Store { return lagging(&shared) }})
	if err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "separate", cached) }); err != nil {
		t.Errorf("for two clients of one store, whose caches lag: %v", err)
	}

	var stores []*storage.Memory
	deletingInAll := withFlaky(conformance.StoreHarness{Open: func(*testing.T, string) storage.Store {
		stores = append(stores, new(storage.Memory))
		return &gossipfake.Store{Base: stores[len(stores)-1], DeleteFunc: func(ctx context.Context, key string) error {
			return errors.Join(stores[0].Delete(ctx, key), stores[len(stores)-1].Delete(ctx, key))
		}}
	}})
	err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "separate", deletingInAll) })
	wantRule(t, err, "One store must then neither change nor list", storeContract)

	for how, h := range map[string]conformance.StoreHarness{
		"reuses a name":            withFlaky(clientDesign{ignoresName: true, route: directly}.harness(t)),
		"erases and reuses a name": clientDesign{ignoresName: true, erases: true}.harness(t),
		"opens one store":          clientDesign{deletesInAll: true, route: directly}.harness(t),
	} {
		report, err := reportStoreCase(t, "separate", h)
		if want := "serious fault:\n  case: two stores in one database"; err != nil || !strings.Contains(report, want) {
			t.Errorf("for a harness that %s, the case returned %v, and its report has no %q:\n%s", how, err, want, report)
		}
	}
}
