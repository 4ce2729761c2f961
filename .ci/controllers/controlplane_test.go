package controllers

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	apiURL  = "https://127.0.0.1:6443"
	etcdURL = "http://127.0.0.1:2379"
)

// A pool is a set of machines. The pods of each namespace run in one pool, and see it as the whole cluster.
type pool string

const (
	zoned   pool = "zoned"   // three zones with three machines each
	unzoned pool = "unzoned" // three machines without a zone label
)

// machineZones has the zone of each machine. The empty zone puts a machine in the pool unzoned.
var machineZones = map[string]string{
	"a1": "a", "a2": "a", "a3": "a",
	"b1": "b", "b2": "b", "b3": "b",
	"c1": "c", "c2": "c", "c3": "c",
	"x1": "", "x2": "", "x3": "",
}

const kubeconfig = `
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: %q, certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
`

// The capacity is so large that the scheduler sees no difference between the machines, whatever other scenarios run.
const machine = `---
apiVersion: v1
kind: Node
metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s, %[2]s}}
status:
  capacity: {cpu: "10000", memory: 100Ti, pods: "10000"}
  conditions: [{type: Ready, status: "True"}]
`

// A controlPlane is a set of real Kubernetes processes. It is safe for concurrent use.
type controlPlane struct {
	dir string // the working directory of the processes
	api *apiClient
}

// startControlPlane starts a control plane that runs until the test ends.
func startControlPlane(t *testing.T) *controlPlane {
	// The ports are fixed, and the test adds network interfaces, so it must not run in the machine's own namespace.
	if all, err := net.Interfaces(); err != nil || len(all) != 1 || *imageDir == "" || *logDir == "" {
		t.Fatal("run this test with .ci/kubernetes, which gives it a network namespace with only loopback")
	}
	must(t, ip("link set lo up"))
	must(t, os.MkdirAll(*logDir, 0o755))

	cp, token := &controlPlane{dir: t.TempDir()}, rand.Text()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	for name, text := range map[string][]byte{
		"accounts.key": pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		"tokens.csv":   []byte(token + ",admin,1,system:masters\n"),
		"kubeconfig":   fmt.Appendf(nil, kubeconfig, apiURL, token),
	} {
		must(t, os.WriteFile(filepath.Join(cp.dir, name), text, 0o600))
	}

	cp.start(t, "etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls="+etcdURL, "--advertise-client-urls="+etcdURL)
	cp.start(t, "kube-apiserver", "--etcd-servers="+etcdURL, "--cert-dir=.", "--token-auth-file=tokens.csv",
		"--bind-address=127.0.0.1", "--advertise-address=10.98.0.1", "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
		"--service-account-issuer=https://kubernetes.default",
		"--enable-admission-plugins=PodNodeSelector",                       // confines the pods of a namespace to a pool, without editing the manifests
		"--disable-admission-plugins=ServiceAccount,TaintNodesByCondition") // both rely on controllers that do not run
	await(t, "the API server", func() error {
		if cp.api, err = newAPIClient(filepath.Join(cp.dir, "apiserver.crt"), token); err != nil {
			return err
		}
		if err := cp.api.do("GET", "/readyz", ""); err != nil {
			return err
		}
		return cp.api.do("GET", "/api/v1/namespaces/default", "")
	})
	common := []string{"--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=200"}
	cp.start(t, "kube-scheduler", common...)
	cp.start(t, "kube-controller-manager",
		append(common, "--controllers=deployment,replicaset,statefulset,endpointslice,disruption")...)
	var machines strings.Builder
	for name, zone := range machineZones {
		labels := fmt.Sprint("pool: ", unzoned)
		if zone != "" {
			labels = fmt.Sprint("pool: ", zoned, ", topology.kubernetes.io/zone: ", zone)
		}
		fmt.Fprintf(&machines, machine, name, labels)
	}
	cp.kubectl(t, machines.String(), "create", "--filename=-")
	t.Log(cp.kubectl(t, "", "version"))
	return cp
}

// command returns a command with its own environment, so that it cannot find the user's own Kubernetes cluster.
func (cp *controlPlane) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = cp.dir, []string{"HOME=" + cp.dir, "GOGC=400", "GOMAXPROCS=1"} // the settings leave more CPU for the pods
	return cmd
}

// start starts a program that runs until the test ends.
func (cp *controlPlane) start(t *testing.T, program string, args ...string) {
	p, err := startProcess(cp.command(program, args...), filepath.Join(*logDir, program+".log"))
	must(t, err)
	t.Cleanup(func() {
		if p.hasExited() {
			t.Errorf("%s has exited: see its log in %s", program, *logDir)
		}
		p.kill()
	})
}

// kubectl runs kubectl with the given standard input, and returns its output.
func (cp *controlPlane) kubectl(t *testing.T, input string, args ...string) string {
	t.Helper()
	cmd := cp.command("kubectl", append([]string{"--kubeconfig=kubeconfig", "--request-timeout=" + patience.String()}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	out, err := output(cmd)
	must(t, err)
	return out
}
