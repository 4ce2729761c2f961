package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A network is a set of virtual hosts. Each host is a network namespace, connected to a bridge in a separate
// namespace and isolated from the machine's real network. The namespaces are deleted when the test ends.
type network struct {
	t      *testing.T
	prefix string // prepended to the name of each namespace
}

// newNetwork creates a network without hosts.
func newNetwork(t *testing.T) *network {
	n := &network{t: t, prefix: fmt.Sprint("gossip", os.Getpid(), "-")}
	n.namespace("switch")
	n.ip("-n", n.prefix+"switch", "link", "add", "br0", "type", "bridge")
	n.ip("-n", n.prefix+"switch", "link", "set", "br0", "up")
	return n
}

func (n *network) namespace(name string) {
	n.ip("netns", "add", n.prefix+name)
	n.t.Cleanup(func() { n.ip("netns", "del", n.prefix+name) })
}

// add creates a host with the given address, which must be in 10.99.0.0/24.
func (n *network) add(host, addr string) {
	ns, sw := n.prefix+host, n.prefix+"switch"
	n.namespace(host)
	n.ip("-n", sw, "link", "add", host, "type", "veth", "peer", "name", "eth0", "netns", ns)
	n.ip("-n", sw, "link", "set", host, "master", "br0", "up")
	n.ip("-n", ns, "link", "set", "lo", "up")
	n.ip("-n", ns, "link", "set", "eth0", "up")
	n.move(host, addr)
}

// move replaces the IP address of host with addr.
func (n *network) move(host, addr string) {
	n.ip("-n", n.prefix+host, "addr", "flush", "dev", "eth0")
	n.ip("-n", n.prefix+host, "addr", "add", addr+"/24", "dev", "eth0")
}

// setDNSServers sets the DNS servers of host, in the order in which it queries them. It also configures search
// domains like those of a Kubernetes pod, so each lookup first tries several names that do not exist.
func (n *network) setDNSServers(host string, addrs ...string) {
	// "ip netns exec" mounts the files in this directory over those in /etc.
	dir := filepath.Join("/etc/netns", n.prefix+host)
	n.t.Cleanup(func() {
		os.RemoveAll(dir)
		os.Remove(filepath.Dir(dir)) // fails harmlessly if /etc/netns is not empty
	})
	text := "nameserver " + strings.Join(addrs, "\nnameserver ") + "\n" +
		"search default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "resolv.conf"), []byte(text), 0o644)); err != nil {
		n.t.Fatal(err)
	}
}

// plug connects host to the bridge if in is true, and disconnects it otherwise.
func (n *network) plug(host string, in bool) {
	state := map[bool]string{false: "down", true: "up"}[in]
	n.ip("-n", n.prefix+"switch", "link", "set", host, state)
}

// isolate drops all packets to and from host. Unlike with plug, its interface stays up, so no kernel notices.
func (n *network) isolate(host string) {
	n.ip("-n", n.prefix+"switch", "link", "set", host, "nomaster")
}

// block makes host drop all packets from addrs. It replaces the previous list, so calling it without addresses
// unblocks everything.
func (n *network) block(host string, addrs ...string) {
	rules := "table ip gossip {}\ndelete table ip gossip\n"
	if len(addrs) > 0 {
		rules += "table ip gossip {\n chain in {\n type filter hook input priority 0;\n ip saddr { " +
			strings.Join(addrs, ", ") + " } drop\n }\n}\n"
	}
	cmd := n.command(host, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	n.run(cmd)
}

// command returns a command that runs on host and is killed when the test process exits.
func (n *network) command(host, name string, args ...string) *exec.Cmd {
	cmd := exec.Command("ip", append([]string{"netns", "exec", n.prefix + host, name}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (n *network) ip(args ...string) { n.run(exec.Command("ip", args...)) }

func (n *network) run(cmd *exec.Cmd) {
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v: %s", cmd, err, out)
	}
}
