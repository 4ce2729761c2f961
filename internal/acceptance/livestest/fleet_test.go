package livestest

// This file has the steps of which a life consists.

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// A seeding is a way in which the nodes of a fleet find each other. Unless it says otherwise, the address of a node that has
// ended is silent.
type seeding string

const (
	service  seeding = "service"  // a DNS name lists the running pods, which get a new address at each start
	readyDNS seeding = "ready"    // like service, but the name lists only the pods that are ready
	names    seeding = "names"    // each pod has a DNS name while it runs, and a new address at each start; three names are seeds
	fixed    seeding = "fixed"    // three addresses are seeds, and a machine without a node refuses connections
	loopback seeding = "loopback" // like fixed, on one machine
	first    seeding = "first"    // node 0 has no seeds, and is the seed of the others
	hosts    seeding = "hosts"    // a DNS name lists three machines with fixed addresses
	subnet   seeding = "subnet"   // the seeds are 62 addresses, most of which have no machine
	broker   seeding = "broker"   // the seed is "*" on a message broker
)

const (
	patience = 5 * time.Minute // a start that takes longer needs an operator
	token    = "token:ann"     // the key that fleet.found writes and fleet.revoke deletes
)

// A fleet is a cluster whose nodes have disks and default settings. Its methods take the indexes of nodes.
type fleet struct {
	*site
	kind      seeding
	specs     []spec // for the next start of each node
	pods      []*pod // the latest process of each node
	addresses int    // the last address that a pod was given at its start
	isRevoked bool

	longest    time.Duration // the longest start since the cluster was founded
	mayBeStale bool          // a ready node may have the revoked token, if it reports Status.Partitioned
	wasStale   bool          // one has had it
}

// live runs a life of three nodes as a subtest. No node is running when body is called.
func live(t *testing.T, kind seeding, name string, body func(f *fleet)) {
	t.Helper()
	liveWith(t, 3, kind, name, body)
}

// liveWith is like live for any number of nodes up to 60.
func liveWith(t *testing.T, size int, kind seeding, name string, body func(f *fleet)) {
	t.Helper()
	isRun := isSampled(t)
	t.Run(string(kind)+": "+name, func(t *testing.T) {
		if !isRun {
			shortrun.SkipUnlessFull(t, "the life is not in the sample")
		}
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			if shortrun.IsFull() {
				s.SkipCheck() // the sample shows that lives are reproducible, so they need not all run twice
			}
			body(newFleet(s, size, kind))
		})
	})
}

func newFleet(s *gossiptest.Sim, size int, kind seeding) *fleet {
	f := &fleet{site: newSite(s), kind: kind, pods: make([]*pod, size), addresses: 70}
	f.addService("gossip.test", kind == readyDNS)
	f.SetDNS("hosts.test", ip(1), ip(2), ip(3))
	if kind == broker {
		f.broker = gossiptest.NewBroker(s)
	}
	for i := range size {
		f.specs = append(f.specs, f.newSpec(i, fmt.Sprint("web-", i)))
	}
	return f
}

// newSpec returns the spec of a node with an empty disk.
func (f *fleet) newSpec(i int, name string) spec {
	s := spec{ip: ip(i + 1), disk: new(storage.Memory), Name: name}
	switch f.kind {
	case service, readyDNS:
		s.Seeds = []string{"gossip.test"}
	case names:
		s.Seeds = []string{podName(0), podName(1), podName(2)}
	case fixed:
		s.Seeds = []string{ip(1), ip(2), ip(3)}
		f.PowerOn(s.ip)
	case loopback:
		s.ip, s.Seeds = fmt.Sprint("127.0.0.", i+1), []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
	case first:
		if i > 0 {
			s.Seeds = []string{ip(1)}
		}
	case hosts:
		s.Seeds = []string{"hosts.test"}
	case subnet:
		for n := range 62 {
			s.Seeds = append(s.Seeds, ip(n+1))
		}
	case broker:
		s.Seeds = []string{"broker:*"}
	}
	return s
}

func podName(i int) string { return fmt.Sprintf("web-%d.test", i) }

// all returns the indexes of all nodes.
func (f *fleet) all() (nodes []int) {
	for i := range f.specs {
		nodes = append(nodes, i)
	}
	return nodes
}

// change modifies the specs of all nodes.
func (f *fleet) change(modify func(*spec)) {
	for i := range f.specs {
		modify(&f.specs[i])
	}
}

// These are arguments for fleet.change.
func bare(s *spec)         { s.isBare = true }
func diskless(s *spec)     { s.disk = nil }
func strict(s *spec)       { s.WaitReady = true }
func bootstrapped(s *spec) { s.Setup = (*grapevine.Node).Bootstrap }

// begin launches the nodes without waiting for them.
func (f *fleet) begin(nodes ...int) {
	for _, i := range nodes {
		if f.kind == service || f.kind == names || f.kind == readyDNS {
			f.addresses++
			f.specs[i].ip = ip(f.addresses)
			f.SetDNS(podName(i), f.specs[i].ip)
		}
		f.pods[i] = f.launch(f.specs[i])
	}
}

// await requires that the nodes become ready, and have the right entries at that moment.
func (f *fleet) await(nodes ...int) {
	f.Helper()
	f.observe(patience, nodes)
	for _, i := range nodes {
		f.pods[i].mustBeReady(0)
		f.longest = max(f.longest, f.pods[i].took)
	}
}

// watch lets d pass. The nodes need not become ready meanwhile, but must have the right entries if they do.
func (f *fleet) watch(d time.Duration, nodes ...int) {
	f.Helper()
	end := f.Now() + d
	f.observe(d, nodes)
	f.RunFor(end - f.Now())
	for _, i := range nodes {
		f.inspect(i)
	}
}

// observe inspects each node at the moment at which its start ends. It returns when all starts have ended, or after d.
func (f *fleet) observe(d time.Duration, nodes []int) {
	nodetest.Together(f.Sim, nodes, func(i int) {
		f.pods[i].wait(d)
		f.inspect(i)
	})
}

// inspect fails the test if the node is ready and serves the revoked token; see fleet.mayBeStale.
func (f *fleet) inspect(i int) {
	p := f.pods[i]
	if !f.isRevoked || !p.isReady() || p.get(token) == "" {
		return
	}
	f.wasStale = true
	switch saysSo := p.Status().Partitioned; {
	case !f.mayBeStale:
		f.Errorf("node %d was ready after %v and has the revoked token (Partitioned is %v), want it to wait", i, p.took, saysSo)
	case !saysSo:
		f.Errorf("node %d was ready after %v and has the revoked token, but Partitioned is false, want true", i, p.took)
	}
}

// parallel starts the nodes together, and waits until they are ready.
func (f *fleet) parallel(nodes ...int) {
	f.Helper()
	f.begin(nodes...)
	f.await(nodes...)
}

// ordered starts each node once the previous one is ready.
func (f *fleet) ordered(nodes ...int) {
	f.Helper()
	for _, i := range nodes {
		f.parallel(i)
	}
}

// found starts all nodes for the first time, and gives them the token.
func (f *fleet) found() {
	f.Helper()
	if f.kind == readyDNS || f.kind == subnet || f.kind == broker { // the manual asks for one bootstrap
		bootstrapped(&f.specs[0])
		f.ordered(f.all()...)
		f.specs[0].Setup = nil
	} else {
		f.parallel(f.all()...)
	}
	f.pods[0].put(token, "valid", nil)
	f.RunFor(20 * time.Second)
	f.longest = 0
}

// revoke deletes the token on a node.
func (f *fleet) revoke(i int) {
	f.Helper()
	f.must(f.pods[i].Delete(f.Context(), token, nil))
	f.isRevoked = true
	f.RunFor(5 * time.Second)
}

// end calls how concurrently for the nodes, and then removes them from DNS and, depending on the seeding, removes their machines.
func (f *fleet) end(how func(*pod), nodes ...int) {
	nodetest.Together(f.Sim, nodes, func(i int) {
		how(f.pods[i])
		f.pods[i].noteGone()
		if f.kind != fixed && f.kind != loopback {
			f.SetDNS(podName(i))
			f.pods[i].vanish()
		}
	})
	f.RunFor(3 * time.Second)
}

// crash kills the nodes together.
func (f *fleet) crash(nodes ...int) { f.end((*pod).kill, nodes...) }

// together shuts the nodes down together, and ignores what they report.
func (f *fleet) together(nodes ...int) { f.end((*pod).shutdown, nodes...) }

// stop shuts the nodes down one at a time, and ignores what they report.
func (f *fleet) stop(nodes ...int) {
	for _, i := range nodes {
		f.together(i)
	}
}
