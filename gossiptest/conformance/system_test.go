package conformance_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A systemFault shows only with real sockets or files, and so in real time.
type systemFault struct {
	caughtBy, how string
	says          string // a part of the diagnosis
	isAlone       bool   // the case needs the process to itself
	run           func(t *testing.T, name string) error
}

// faultTimeout is the Timeout of a harness whose fault shows only when the suite has run out of patience.
const faultTimeout = 20 * time.Second

func TestSystemFaults(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("waits for timeouts on real sockets, on Linux")
	}
	var wg sync.WaitGroup
	for _, isAlone := range []bool{true, false} {
		for _, f := range systemFaults {
			run := func() {
				t.Run(f.caughtBy+"/"+f.how, func(t *testing.T) {
					if err := f.run(t, f.caughtBy); err == nil || !strings.Contains(err.Error(), f.says) {
						t.Errorf("the case returned %.1000v, want an error with %q", err, f.says)
					}
				})
			}
			if f.isAlone && isAlone {
				run()
			} else if !f.isAlone && !isAlone {
				wg.Go(run) // unlike t.Parallel, lets all of the waits overlap
			}
		}
	}
	wg.Wait()
}

// A faultyTCP describes a transport on loopback.
type faultyTCP struct {
	accept  func(net.Listener) (net.Conn, error)
	isLeaky bool // Close of the listener only unblocks Accept
	wrap    func(transport.Transport) transport.Transport
}

type faultyListener struct {
	*net.TCPListener
	faultyTCP
}

func (l faultyListener) Accept() (net.Conn, error) {
	if l.accept != nil {
		return l.accept(l.TCPListener)
	}
	return l.TCPListener.Accept()
}

func (l faultyListener) Close() error {
	if l.isLeaky {
		return l.SetDeadline(time.Unix(1, 0))
	}
	return l.TCPListener.Close()
}

func (f faultyTCP) run(t *testing.T, name string) error {
	h := conformance.TransportHarness{Soak: 6 * time.Second, Timeout: faultTimeout, New: func(t *testing.T, n int) (ts []transport.Transport) {
		for range n {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			var tr transport.Transport
			if tr, err = streamtransport.Listen("", &streamtransport.Options{Listener: faultyListener{l, f}}); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close(); tr.Close() })
			ts = append(ts, tr)
			if f.wrap != nil {
				ts[len(ts)-1] = f.wrap(tr)
			}
		}
		return ts
	}}
	cases := conformance.TransportCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == name })].Run(t, h)
}

// finally makes every error of Accept permanent.
func finally(l net.Listener) (net.Conn, error) {
	c, err := l.Accept()
	if err != nil {
		return nil, errors.New(err.Error())
	}
	return c, nil
}

type readerConn struct {
	net.Conn
	read func([]byte) (int, error)
}

func (c *readerConn) Read(p []byte) (int, error) { return c.read(p) }

// replacingRead accepts connections whose Read is replaced.
func replacingRead(replace func(net.Conn) func([]byte) (int, error)) func(net.Listener) (net.Conn, error) {
	return func(l net.Listener) (net.Conn, error) {
		c, err := l.Accept()
		if err != nil {
			return nil, err
		}
		return &readerConn{c, replace(c)}, nil
	}
}

// wrappingLinks replaces methods of each link.
func wrappingLinks(replace func(transport.Link) brokenLink) func(transport.Transport) transport.Transport {
	return func(t transport.Transport) transport.Transport {
		return transport.Wrap(t, func(l transport.Link) transport.Link { return replace(l) })
	}
}

var systemFaults = []systemFault{
	{"sockets", "does not close its listener", "is still open", false, faultyTCP{isLeaky: true, accept: finally}.run},
	{"split-writes", "takes a Read for the whole greeting", "in pieces", true, faultyTCP{accept: replacingRead(func(c net.Conn) func([]byte) (int, error) {
		isFirst := true
		return func(p []byte) (int, error) {
			n, err := c.Read(p)
			if isFirst && n < 4 {
				return 0, io.ErrUnexpectedEOF
			}
			isFirst = false
			return n, err
		}
	})}.run},
	{"lost-connection", "returns a truncated frame", "has 1 bytes", false, faultyTCP{wrap: wrappingLinks(func(l transport.Link) brokenLink {
		return brokenLink{Link: l, recv: func() ([]byte, error) {
			f, err := l.Recv()
			if errors.Is(err, io.ErrUnexpectedEOF) {
				return []byte{1}, nil
			}
			return f, err
		}}
	})}.run},
	{"redial", "remembers a failed dial", "is down", false, faultyTCP{wrap: func(t transport.Transport) transport.Transport {
		var down sync.Map
		return &gossipfake.Transport{Base: t, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			if _, ok := down.Load(to); ok {
				return nil, errors.New("the peer is down")
			}
			l, err := t.Dial(ctx, to)
			if err != nil {
				down.Store(to, true)
			}
			return l, err
		}}
	}}.run},
	{"silent-peer", "waits for the peer to close", "Link.Close has not finished", false, faultyTCP{wrap: wrappingLinks(func(l transport.Link) brokenLink {
		return brokenLink{Link: l, close: func() error { l.Recv(); return l.Close() }}
	})}.run},
	{"strangers", "reads in Accept", "beside clients that send nothing", false, faultyTCP{accept: replacingRead(func(c net.Conn) func([]byte) (int, error) {
		r := bufio.NewReader(c)
		r.Peek(1)
		return r.Read
	})}.run},
	{"over-time", "gives up within a frame", "pauses for a second", false, faultyTCP{accept: replacingRead(func(c net.Conn) func([]byte) (int, error) {
		last := 0
		return func(p []byte) (n int, err error) {
			begin := time.Now()
			n, err = c.Read(p)
			if last == 1 && time.Since(begin) > time.Second {
				return 0, os.ErrDeadlineExceeded
			}
			last = n
			return n, err
		}
	})}.run},
	{"no-descriptors", "stops at a temporary error", "too many open files", true, faultyTCP{accept: finally}.run},

	{"churn", "keeps the buffer of each link", "more memory is in use", true, faultyTCP{wrap: func(t transport.Transport) transport.Transport {
		var buffers sync.Map
		return wrappingLinks(func(l transport.Link) brokenLink {
			buffers.Store(l, make([]byte, 64<<10))
			return brokenLink{Link: l}
		})(t)
	}}.run},
	{"many-lookups", "does not close its file", "more file descriptors are open", true, func(t *testing.T, name string) error {
		return runResolverCase(t, name, conformance.ResolverHarness{Timeout: faultTimeout, New: func(*testing.T) resolver.Resolver {
			return resolver.Func(func(context.Context) ([]transport.Addr, error) { _, err := os.Open("doc.go"); return nil, err })
		}})
	}},
	{"many-lookups", "does not close its file after an error", "while the source was failing", true, func(t *testing.T, name string) error {
		flaky := func(*testing.T) (resolver.Resolver, func(bool)) {
			var isFailing atomic.Bool
			return resolver.Func(func(context.Context) ([]transport.Addr, error) {
				f, err := os.Open("doc.go")
				if err != nil || isFailing.Load() {
					return nil, errors.New("unavailable")
				}
				return nil, f.Close()
			}), isFailing.Store
		}
		working := func(t *testing.T) resolver.Resolver { r, _ := flaky(t); return r }
		return runResolverCase(t, name, conformance.ResolverHarness{Timeout: faultTimeout, New: working, Flaky: flaky})
	}},

	{"dead-connection", "has no keepalives", "rule: A transport that keeps a connection", false, runPooledThroughProxy(30)},
	{"lost-connection", "repeats a frame whose confirmation was lost", "without a gap", false, runRepeatingTransport},
	{"separate", "deletes in all stores", "in another store", false, clientDesign{deletesInAll: true}.run},

	{"torn-write", "appends to a torn record", "another Put and another crash", false, runLogStore},
	{"recovers", "takes any error for a missing key", "would start without its state", true, runLogStore},
	{"recovers", "takes a failed read of its open file for a missing key", "during a failure to read", true, runOpenFileStore(storage.ErrNotFound)},
	{"recovers", "ignores a failed read of its open file", "during a failure to read", true, runOpenFileStore(nil)},
	{"recovers", "removes a file that it cannot open", "an attempt to open the store", true, runStoreThatStartsAfresh},

	{"no-descriptors", "keeps its first error", "no file descriptor", true, func(t *testing.T, name string) error {
		return runResolverCase(t, name, conformance.ResolverHarness{Timeout: 4 * time.Second, New: func(*testing.T) resolver.Resolver {
			load := sync.OnceValues(func() ([]byte, error) { return os.ReadFile("doc.go") })
			return resolver.Func(func(context.Context) ([]transport.Addr, error) { _, err := load(); return nil, err })
		}})
	}},
	{"cut-off", "records a version before it has read the list", "could not reach its source", true, runFileResolver("records the version first")},
	{"cut-off", "takes a failed read for an empty list", "no addresses and a nil error", true, runFileResolver("ignores errors")},
	{"cut-off", "no longer polls after an error", "changed was not called", true, runFileResolver("stops polling")},
	{"lost-connection", "stops watching", "Watch has returned nil", true, func(t *testing.T, name string) error {
		return runResolverCase(t, name, conformance.ResolverHarness{Lag: time.Second, Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			client, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			server, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { client.Close(); server.Close() })
			var n atomic.Int32
			return &gossipfake.Resolver{
				ResolveFunc: func(context.Context) ([]transport.Addr, error) { return someAddrs(int(n.Load())), nil },
				WatchFunc:   func(context.Context, func()) error { io.Copy(io.Discard, client); return nil },
			}, func() []transport.Addr { return someAddrs(int(n.Add(1))) }
		}})
	}},
}

func runResolverCase(t *testing.T, name string, h conformance.ResolverHarness) error {
	cases := conformance.ResolverCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.ResolverCase) bool { return c.Name == name })].Run(t, h)
}

// A logStore is the path of a file with a line for each write. It has two faults: it does not remove a torn line, and
// it ignores read errors.
type logStore string

type logRecord struct {
	Key     string
	Value   []byte
	Deleted bool
}

func (s logStore) Get(_ context.Context, key string) (value []byte, err error) {
	data, _ := os.ReadFile(string(s))
	err = storage.ErrNotFound
	for line := range strings.Lines(string(data)) {
		var r logRecord
		if json.Unmarshal([]byte(line), &r) == nil && r.Key == key {
			value, err = r.Value, nil
			if r.Deleted {
				err = storage.ErrNotFound
			}
		}
	}
	return value, err
}

func (s logStore) Put(_ context.Context, key string, value []byte) error {
	return s.append(logRecord{Key: key, Value: value})
}

func (s logStore) Delete(_ context.Context, key string) error {
	return s.append(logRecord{Key: key, Deleted: true})
}

func (s logStore) List(_ context.Context, prefix string) ([]string, error) {
	data, _ := os.ReadFile(string(s))
	keys := map[string]bool{}
	for line := range strings.Lines(string(data)) {
		var r logRecord
		if json.Unmarshal([]byte(line), &r) == nil && strings.HasPrefix(r.Key, prefix) {
			keys[r.Key] = true
			if r.Deleted {
				delete(keys, r.Key)
			}
		}
	}
	return slices.Sorted(maps.Keys(keys)), nil
}

func (s logStore) append(r logRecord) error {
	f, err := os.OpenFile(string(s), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("append: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(r), f.Close())
}

func runLogStore(t *testing.T, name string) error {
	open := func(_ *testing.T, dir string) storage.Store { return logStore(filepath.Join(dir, "log")) }
	h := conformance.StoreHarness{Open: open, Crash: func(t *testing.T, _ storage.Store, dir, image string) storage.Store {
		if err := os.CopyFS(image, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		return open(t, image)
	}}
	cases := conformance.StoreCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Run(t, h)
}

// runStoreThatStartsAfresh runs a case on a store that takes any error at its start for corruption.
func runStoreThatStartsAfresh(t *testing.T, name string) error {
	h := baseStores(nil)
	second := h.Second
	h.Second = func(t *testing.T, dir string) (storage.Store, error) {
		s, _ := second(t, dir)
		if _, err := os.ReadDir(dir); err != nil {
			clear(s.(baseStore).disk.values)
			return nil, err
		}
		return s, nil
	}
	cases := conformance.StoreCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Run(t, h)
}

func TestStoreThatReportsReadErrorsPasses(t *testing.T) {
	if err := runOpenFileStore(errBroken)(t, "recovers"); err != nil {
		t.Error(err)
	}
}

// runOpenFileStore runs a case on a store that keeps its values in one open file, and whose Get returns readErr if it
// cannot read that file.
func runOpenFileStore(readErr error) func(t *testing.T, name string) error {
	h := conformance.StoreHarness{Open: func(t *testing.T, dir string) storage.Store {
		f, err := os.Create(filepath.Join(dir, "values"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		index, size := map[string]*io.SectionReader{}, int64(0)
		return &gossipfake.Store{
			GetFunc: func(_ context.Context, key string) ([]byte, error) {
				r, ok := index[key]
				if !ok {
					return nil, storage.ErrNotFound
				}
				value := make([]byte, r.Size())
				if _, err := r.ReadAt(value, 0); err != nil {
					return nil, readErr
				}
				return value, nil
			},
			PutFunc: func(_ context.Context, key string, value []byte) error {
				n, err := f.Write(value)
				index[key], size = io.NewSectionReader(f, size, int64(n)), size+int64(n)
				return err
			},
			DeleteFunc: func(_ context.Context, key string) error { delete(index, key); return nil },
			ListFunc: func(_ context.Context, prefix string) ([]string, error) {
				return slices.DeleteFunc(slices.Collect(maps.Keys(index)), func(key string) bool { return !strings.HasPrefix(key, prefix) }), nil
			},
		}
	}}
	return func(t *testing.T, name string) error {
		cases := conformance.StoreCases(h)
		return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Run(t, h)
	}
}
