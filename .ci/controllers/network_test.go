package controllers

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
)

// A network connects the pods of one Kubernetes namespace with a bridge, and publishes their services in DNS. It is safe
// for concurrent use.
type network struct {
	id        int // the pods have addresses in 10.99.id.0/24
	namespace string
	dns       *dnstest.Server
	pods      atomic.Int32 // the number of addresses that were given to pods; none is used twice

	mu     sync.Mutex               // guards slices
	slices map[string]endpointSlice // by name
}

// startNetwork creates a network that exists until the test ends.
func startNetwork(t *testing.T, api *apiClient, id int, namespace string) *network {
	n := &network{id: id, namespace: namespace, slices: map[string]endpointSlice{}}
	// Without a fixed MAC address, the bridge would change it as pods come and go, and lose packets in the meantime.
	must(t, ip(fmt.Sprintf("link add br%d address 02:00:00:00:00:%02x up type bridge", id, id),
		fmt.Sprintf("addr add %s/24 dev br%d", n.gateway(), id)))
	t.Cleanup(func() { must(t, ip(fmt.Sprint("link del br", id))) })
	var err error
	n.dns, err = dnstest.Listen(n.gateway() + ":53")
	must(t, err)
	t.Cleanup(func() { must(t, n.dns.Close()) })
	watch(t, api, "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices", n.publish)
	return n
}

// gateway returns the address of the bridge, where the DNS server listens.
func (n *network) gateway() string { return fmt.Sprintf("10.99.%d.1", n.id) }

// resolvConf returns the file /etc/resolv.conf of a pod.
func (n *network) resolvConf() string {
	return fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", n.gateway(), n.namespace)
}

// connect gives the network namespace of the process pid a new address, and returns that address.
func (n *network) connect(pid int) (string, error) {
	host := n.pods.Add(1) + 1
	addr := fmt.Sprintf("10.99.%d.%d", n.id, host)
	if err := ip(fmt.Sprintf("link add pod%d-%d up master br%[1]d type veth peer name eth0 netns %[3]d", n.id, host, pid)); err != nil {
		return "", err
	}
	inside := exec.Command("nsenter", fmt.Sprint("--target=", pid), "--net", "ip", "-batch", "-")
	return addr, batch(inside, "link set lo up", "link set eth0 up", "addr add "+addr+"/24 dev eth0", "route add default via "+n.gateway())
}

// publish updates the DNS name of a headless service. Like CoreDNS, it lists the endpoints that the EndpointSlice
// controller has marked as ready. With publishNotReadyAddresses, those include broken and terminating pods.
func (n *network) publish(changed endpointSlice, exists bool) {
	const serviceLabel = "kubernetes.io/service-name"
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slices[changed.Metadata.Name] = changed
	if !exists {
		delete(n.slices, changed.Metadata.Name)
	}
	service := changed.Metadata.Labels[serviceLabel]
	var addrs []string
	for _, s := range n.slices {
		for _, e := range s.Endpoints {
			if e.Conditions.Ready && s.Metadata.Labels[serviceLabel] == service {
				addrs = append(addrs, e.Addresses...)
			}
		}
	}
	n.dns.Set(service+"."+n.namespace+".svc.cluster.local", addrs...)
}

// ip runs commands of the program ip.
func ip(commands ...string) error { return batch(exec.Command("ip", "-batch", "-"), commands...) }

// batch runs cmd with the given lines as its input.
func batch(cmd *exec.Cmd, lines ...string) error {
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	_, err := output(cmd)
	return err
}
