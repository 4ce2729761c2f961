//go:build unix

package grpctest_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// TestStrangersAtPort floods a node's port with several kinds of misbehaving clients. Its links must stay up,
// entries must keep flowing, and new nodes must be able to join. Afterward, the process may use at most 10% more
// memory and goroutines than before. GRAPEVINE_FULL=1 runs ten times as many clients.
func TestStrangersAtPort(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	reserved := reserveGoroutines(10_000)
	for _, m := range transportKinds(t) {
		t.Run(m.name, func(t *testing.T) {
			var frames [][]byte
			for _, tt := range []struct {
				name      string
				strangers int // number of clients with GRAPEVINE_FULL=1
				come      func(t *testing.T, h *hub, frames [][]byte, n int)
			}{
				{"frames byte by byte", 10, sendByteByByte},
				{"random bytes", 1000, sendRandomBytes},
				{"mutated frames", 1000, sendMutatedFrames},
				{"silent connections", 10_000, connectAndSayNothing},
				{"silent links", 1000, linkAndSayNothing},
				{"more nodes than MaxPeers", 1000, askForLinks},
				{"more keys than the limit", 10, floodKeys},
			} {
				t.Run(tt.name, func(t *testing.T) {
					h := startHub(t, m)
					if frames == nil {
						first := &recorder{Transport: h.open(t, dialOnly(h.addr))}
						h.join(t, first)
						frames = first.frames
					}
					n := tt.strangers
					if os.Getenv("GRAPEVINE_FULL") != "1" {
						n /= 10
					}
					tt.come(t, h, frames, max(1, n/20)) // warm up pools and caches
					h.unharmed(t)
					before := measure(reserved)
					tt.come(t, h, frames, n)
					h.unharmed(t)
					after := settle(before, reserved)
					t.Logf("%d clients: before %v, after %v", n, before, after)
					if !after.isNear(before) {
						t.Errorf("the process needs %v, want at most a tenth more than %v", after, before)
					}
				})
			}
		})
	}
}

// usage is the heap size in bytes and the goroutine count of the process.
type usage struct{ heap, goroutines int }

func (u usage) String() string {
	return fmt.Sprintf("%d KiB and %d goroutines", u.heap>>10, u.goroutines)
}

// isNear reports whether u is at most a tenth more than v.
func (u usage) isNear(v usage) bool {
	return u.heap <= v.heap*11/10 && u.goroutines <= v.goroutines*11/10
}

// reserveGoroutines runs n goroutines at the same time, and returns the number of bytes by which that has grown the heap. The runtime
// keeps their records, and reuses them. Without that reserve, a flood on a busy machine looks like a leak, because the goroutines of
// thousands of closed connections can be waiting for a processor.
func reserveGoroutines(n int) int {
	before := heap.Live()
	var all sync.WaitGroup
	release := make(chan struct{})
	for range n {
		all.Go(func() { <-release })
	}
	close(release)
	all.Wait()
	return heap.Live() - before
}

// measure returns the lowest usage of several readings, without the given number of reserved bytes.
func measure(reserved int) usage {
	least := usage{math.MaxInt32, math.MaxInt32}
	for range 3 {
		least = usage{min(least.heap, heap.Live()-reserved), min(least.goroutines, runtime.NumGoroutine())}
	}
	return least
}

// settle waits until the usage is back near before, or until a timeout, and returns the last reading.
func settle(before usage, reserved int) usage {
	end := time.Now().Add(stepTimeout)
	for {
		after := measure(reserved)
		if after.isNear(before) || time.Now().After(end) {
			return after
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// forEachConcurrently calls f for the numbers below n, several at a time.
func forEachConcurrently(n int, f func(i int)) {
	var all sync.WaitGroup
	numbers := make(chan int)
	for range 16 {
		all.Go(func() {
			for i := range numbers {
				f(i)
			}
		})
	}
	for i := range n {
		numbers <- i
	}
	close(numbers)
	all.Wait()
}

// connect returns a connection to the hub.
func (h *hub) connect(t *testing.T) net.Conn {
	conn, err := net.Dial("tcp", h.addr.String())
	if err != nil {
		t.Errorf("a client cannot connect: %v", err)
		return nil
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // frees the port as soon as the connection is closed
	_ = conn.SetDeadline(time.Now().Add(stepTimeout))
	return conn
}

// links opens n links to the hub concurrently and calls f for each. They stay open until closeAll is called or a
// timeout expires.
func (h *hub) links(t *testing.T, n int, f func(i int, l transport.Link)) (closeAll func()) {
	stranger := h.open(t, dialOnly(h.addr))
	timer := time.AfterFunc(stepTimeout, func() { stranger.Close() })
	forEachConcurrently(n, func(i int) {
		l, err := stranger.Dial(t.Context(), h.addr)
		if err != nil {
			t.Errorf("a client cannot open a link: %v", err)
			return
		}
		f(i, l)
	})
	return func() {
		timer.Stop()
		stranger.Close()
	}
}

// sendByteByByte joins n nodes whose connections write one byte at a time.
func sendByteByByte(t *testing.T, h *hub, _ [][]byte, n int) {
	for range n {
		h.join(t, h.open(t, func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			conn, err := dialOnly(h.addr)(ctx, to)
			return byteByByte{conn}, err
		}))
	}
}

// sendRandomBytes opens n connections and sends random bytes. Half of them start with a valid preamble.
func sendRandomBytes(t *testing.T, h *hub, _ [][]byte, n int) {
	forEachConcurrently(n, func(i int) {
		conn := h.connect(t)
		if conn == nil {
			return
		}
		defer conn.Close()
		random := rand.New(rand.NewPCG(1, uint64(i)))
		said := make([]byte, 1+random.IntN(4<<10))
		for j := range said {
			said[j] = byte(random.Uint32())
		}
		if i%2 == 0 {
			said = append([]byte(h.opening), said...)
			if h.tls != nil {
				config := h.tls.Clone()
				config.ServerName = "localhost"
				conn = tls.Client(conn, config)
			}
		}
		_, _ = conn.Write(said) // the node may have hung up
		_, _ = io.CopyN(io.Discard, conn, 1)
	})
}

// sendMutatedFrames opens n links and sends randomly mutated copies of a real peer's first frames.
func sendMutatedFrames(t *testing.T, h *hub, frames [][]byte, n int) {
	defer h.links(t, n, func(i int, l transport.Link) {
		defer l.Close()
		random := rand.New(rand.NewPCG(2, uint64(i)))
		for _, frame := range frames {
			if l.Send(mutate(random, frame)) != nil {
				break
			}
		}
		_, _ = l.Recv()
	})()
}

// mutate returns a copy of frame with some bytes changed, cut out or repeated.
func mutate(random *rand.Rand, frame []byte) []byte {
	b := slices.Clone(frame)
	for range random.IntN(4) {
		if len(b) == 0 {
			break
		}
		from := random.IntN(len(b))
		to := min(len(b), from+1+random.IntN(16))
		switch random.IntN(4) {
		case 0:
			b[from] ^= 1 << random.IntN(8)
		case 1:
			b[from] = byte(random.Uint32())
		case 2:
			b = slices.Delete(b, from, to)
		case 3:
			b = slices.Insert(b, from, slices.Clone(b[from:to])...)
		}
	}
	return b
}

// connectAndSayNothing opens n idle connections, in several waves if file descriptors are scarce. The hub must keep
// only a bounded number of them and still let a new node join.
func connectAndSayNothing(t *testing.T, h *hub, _ [][]byte, n int) {
	const most = 400 // goroutines allowed for the retained connections and the joining node
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	for n > 0 {
		wave := min(n, int(min(files.Cur, 1<<20)-200)/2) // both ends are in this process
		n -= wave
		before := runtime.NumGoroutine()
		var conns []net.Conn
		for range wave {
			if conn := h.connect(t); conn != nil {
				defer conn.Close()
				conns = append(conns, conn)
			}
		}
		h.join(t, h.open(t, dialOnly(h.addr))) // joins after the hub has accepted all idle connections
		took := runtime.NumGoroutine() - before
		for end := time.Now().Add(stepTimeout); took > most && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
			took = runtime.NumGoroutine() - before
		}
		if took > most {
			t.Errorf("%d silent connections take %d goroutines, want at most %d", wave, took, most)
		}
		for _, conn := range conns {
			conn.Close()
		}
	}
}

// linkAndSayNothing opens n idle links and checks that a new node can still join.
func linkAndSayNothing(t *testing.T, h *hub, _ [][]byte, n int) {
	defer h.links(t, n, func(int, transport.Link) {})()
	h.join(t, h.open(t, dialOnly(h.addr)))
}

// hello returns a Hello frame for node id, based on the first recorded frame.
func (h *hub) hello(t *testing.T, frames [][]byte, id uint64, why gossippb.Reason) []byte {
	r := new(gossippb.Request)
	if err := proto.Unmarshal(frames[0], r); err != nil {
		t.Error(err)
		return nil
	}
	r.NodeId, r.Addr, r.Hello.Instance, r.Hello.Reason = id, nil, id, why
	return encode(t, r)
}

func encode(t *testing.T, r *gossippb.Request) []byte {
	b, err := proto.Marshal(r)
	if err != nil {
		t.Error(err)
	}
	return b
}

// askForLinks makes n peers request a link and keep it open even if they are refused. The hub must respect MaxPeers
// and still let a new node join.
func askForLinks(t *testing.T, h *hub, frames [][]byte, n int) {
	defer h.links(t, n, func(i int, l transport.Link) {
		if l.Send(h.hello(t, frames, 1000+uint64(i), gossippb.Reason_CHORD)) == nil {
			_, _ = l.Recv()
		}
	})()
	admitted := 0
	for _, l := range h.node.Status().Links {
		if l.Admitted {
			admitted++
		}
	}
	if admitted > gossip.MaxPeers {
		t.Errorf("the node has admitted %d links, want at most %d", admitted, gossip.MaxPeers)
	}
	h.join(t, h.open(t, dialOnly(h.addr)))
}

// floodKeys makes n peers write more short-lived keys than Limits.Infos allows.
func floodKeys(t *testing.T, h *hub, frames [][]byte, n int) {
	before := h.node.Stats().LimitHits
	defer h.links(t, n, func(i int, l transport.Link) {
		id := 1_000_000 + uint64(i)
		ok := l.Send(h.hello(t, frames, id, gossippb.Reason_JOIN)) == nil
		for seq := uint64(1); ok && seq < 2*maxInfos; {
			delta := make(map[string]*gossippb.Info)
			for range 100 {
				key := fmt.Sprintf("flood:%d:%d", i, seq)
				delta[key] = &gossippb.Info{
					Value: &gossippb.Value{Checksum: new(crc32.ChecksumIEEE([]byte(key))),
						Timestamp: &gossippb.Timestamp{WallTime: time.Now().UnixNano()}},
					NodeId: id, Incarnation: 5, Seq: seq, Hops: 1, Ttl: int64(3 * time.Second),
				}
				seq++
			}
			ok = l.Send(encode(t, &gossippb.Request{Delta: delta})) == nil
		}
	})()
	for end := time.Now().Add(stepTimeout); h.node.Stats().LimitHits == before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no client reached the limit: the node refused %+v", h.node.Stats().Refused)
		}
	}
	const most = maxInfos + maxInfos/4 + 10 // the 10 allows for descriptors
	if n := h.node.Status().Infos; n > most {
		t.Errorf("the node holds %d entries, want at most %d", n, most)
	}
}
