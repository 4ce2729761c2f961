// Command compare benchmarks examples/ring against the memberlist-based hash ring of dskit, which Mimir, Loki and
// Tempo use. Both rings run in one process, with 500 instances on ten nodes and the same number of tokens and
// heartbeats.
//
//	go -C examples/ring/compare run .
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	kitlog "github.com/go-kit/log"
	"github.com/grafana/dskit/flagext"
	"github.com/grafana/dskit/kv/codec"
	"github.com/grafana/dskit/kv/memberlist"
	dskit "github.com/grafana/dskit/ring"
	"github.com/grafana/dskit/services"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/ring"
)

const (
	nodes     = 10
	instances = 500
	tokens    = 128
	beats     = 30 * time.Second // How long heartbeat traffic is measured.
	beat      = 5 * time.Second  // The heartbeat interval of each instance.
	changes   = 20
)

type system interface {
	add(node int, name string)      // Adds an active instance and starts its heartbeats.
	has(node int, name string) bool // Reports whether the node knows the instance.
	sent() uint64                   // Returns the total bytes sent by all nodes.
	stop()
}

func main() {
	fmt.Printf("%d nodes, %d instances\n", nodes, instances)
	systems := map[string]func() system{"grapevine": startGrapevine, "dskit on memberlist": startDskit}
	for name, start := range systems {
		log.SetPrefix(name + ": ")
		measure(name, start())
	}
}

// must exits the program if err is not nil.
func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func try[T any](v T, err error) T {
	must(err)
	return v
}

func measure(name string, s system) {
	defer s.stop()
	for i := range instances {
		s.add(i%nodes, fmt.Sprint("instance-", i))
	}
	known(s, fmt.Sprint("instance-", instances-1))
	time.Sleep(beat)
	used, before := cpu(), s.sent()
	time.Sleep(beats)
	fmt.Printf("%-20s %d heartbeats: %.1f MB, %v of CPU time\n",
		name, int(beats/beat)*instances, float64(s.sent()-before)/1e6, cpu()-used)

	var took []time.Duration
	for i := range changes {
		added := fmt.Sprint("new-", i)
		begin := time.Now()
		s.add(i%nodes, added)
		known(s, added)
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	fmt.Printf("%-20s time until all nodes know a new instance: median %v, max %v\n",
		name, took[changes/2], took[changes-1])
}

// known waits until all nodes know the named instance.
func known(s system, name string) {
	for n, deadline := 0, time.Now().Add(time.Minute); n < nodes; {
		switch {
		case s.has(n, name):
			n++
		case time.Now().After(deadline):
			log.Fatalf("node %d does not know %s", n, name)
		default:
			time.Sleep(200 * time.Microsecond)
		}
	}
}

func cpu() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

type onGrapevine struct {
	ctx   context.Context
	end   context.CancelFunc
	nodes []*grapevine.Node
	rings []*ring.Ring
	work  sync.WaitGroup
}

func startGrapevine() system {
	s := new(onGrapevine)
	s.ctx, s.end = context.WithCancel(context.Background())
	var seeds []string
	for range nodes {
		node := try(grapevine.Start(s.ctx, grapevine.Config{Cluster: "ring", Listen: "127.0.0.1:0", Seeds: seeds}))
		r := try(ring.New(node.Gossip))
		s.nodes, s.rings, seeds = append(s.nodes, node), append(s.rings, r), append(seeds, node.Addr())
		s.work.Go(func() { must(r.Run(s.ctx)) })
	}
	return s
}

func (s *onGrapevine) add(node int, name string) {
	instance := ring.Instance{Addr: name, Zone: "a"}
	s.work.Go(func() { must(s.rings[node].Serve(s.ctx, name, instance, nil, nil)) })
}

func (s *onGrapevine) has(node int, name string) bool {
	i, ok := s.rings[node].Instance(name)
	return ok && i.State == ring.Active
}

func (s *onGrapevine) sent() (n uint64) {
	for _, g := range s.nodes {
		n += g.Stats().BytesSent
	}
	return n
}

func (s *onGrapevine) stop() {
	s.end()
	s.work.Wait()
	for _, node := range s.nodes {
		must(node.Close())
	}
}

type onMemberlist struct {
	ctx      context.Context
	end      context.CancelFunc
	kvs      []*memberlist.KV
	clients  []*memberlist.Client
	registry *prometheus.Registry
}

// addresses implements the DNS provider that dskit requires. The seeds are IP addresses, so it returns them
// unchanged.
type addresses struct{ all []string }

func (a *addresses) Resolve(_ context.Context, all []string) error {
	a.all = all
	return nil
}

func (a *addresses) Addresses() []string { return a.all }

func startDskit() system {
	s := &onMemberlist{registry: prometheus.NewRegistry()}
	s.ctx, s.end = context.WithCancel(context.Background())
	for i := range nodes {
		var cfg memberlist.KVConfig
		flagext.DefaultValues(&cfg)
		cfg.NodeName = fmt.Sprint("node-", i)
		cfg.TCPTransport.BindAddrs, cfg.TCPTransport.BindPort = []string{"127.0.0.1"}, 0
		cfg.Codecs = []codec.Codec{dskit.GetCodec()}
		if i > 0 {
			cfg.JoinMembers = []string{fmt.Sprint("127.0.0.1:", s.kvs[0].GetListeningPort())}
		}
		metrics := prometheus.WrapRegistererWith(prometheus.Labels{"node": cfg.NodeName}, s.registry)
		kv := memberlist.NewKV(cfg, kitlog.NewNopLogger(), new(addresses), metrics)
		must(services.StartAndAwaitRunning(s.ctx, kv))
		s.kvs, s.clients = append(s.kvs, kv), append(s.clients, try(memberlist.NewClient(kv, dskit.GetCodec())))
	}
	return s
}

// change updates an instance's record with a compare-and-swap, as dskit's own ring.Lifecycler does.
func (s *onMemberlist) change(node int, name string, change func(*dskit.InstanceDesc)) error {
	return s.clients[node].CAS(s.ctx, "ring", func(in any) (any, bool, error) {
		desc, ok := in.(*dskit.Desc)
		if !ok || desc == nil {
			desc = dskit.NewDesc()
		}
		i := desc.Ingesters[name]
		change(&i)
		i.Timestamp = time.Now().Unix()
		desc.Ingesters[name] = i
		return desc, true, nil
	})
}

func (s *onMemberlist) add(node int, name string) {
	must(s.change(node, name, func(i *dskit.InstanceDesc) {
		i.Id, i.Addr, i.Zone, i.State = name, name, "a", dskit.ACTIVE
		for range tokens {
			i.Tokens = append(i.Tokens, rand.Uint32())
		}
		slices.Sort(i.Tokens)
	}))
	go func() {
		for ticker := time.Tick(beat); ; {
			select {
			case <-ticker:
				_ = s.change(node, name, func(*dskit.InstanceDesc) {}) // If this heartbeat fails, the next one replaces it.
			case <-s.ctx.Done():
				return
			}
		}
	}()
}

func (s *onMemberlist) has(node int, name string) bool {
	desc, ok := try(s.clients[node].Get(s.ctx, "ring")).(*dskit.Desc)
	if !ok || desc == nil {
		return false
	}
	_, ok = desc.Ingesters[name]
	return ok
}

func (s *onMemberlist) sent() (n uint64) {
	for _, f := range try(s.registry.Gather()) {
		if strings.HasSuffix(f.GetName(), "_transport_sent_bytes_total") {
			for _, m := range f.GetMetric() {
				n += uint64(m.GetCounter().GetValue())
			}
		}
	}
	return n
}

func (s *onMemberlist) stop() {
	s.end()
	for _, kv := range s.kvs {
		must(services.StopAndAwaitTerminated(context.Background(), kv))
	}
}
