package controllers

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A kubelet runs the pods of one Kubernetes namespace, on whichever machine they are scheduled. Each scenario has its
// own, so that its faults do not affect the others. It is safe for concurrent use.
type kubelet struct {
	t         *testing.T
	api       *apiClient
	network   *network
	dir, logs string
	running   sync.WaitGroup

	mu      sync.Mutex         // guards the fields below, and the marked fields of each worker
	workers map[string]*worker // by the UID of the pod
	faults  faults
	fewest  int // the lowest number of available pods since the last call of fewestAvailable
}

// faults describes what is wrong with the machines and the images. The zero value means that nothing is.
type faults struct {
	crashing    string        // an image whose program exits immediately
	pullTime    time.Duration // how long a new pod waits for its image
	maxAttached int           // if positive, the number of pods that get an address; the others wait, as for a volume
}

// startKubelet starts a kubelet. When the test ends, it kills all pods.
func startKubelet(t *testing.T, api *apiClient, n *network) *kubelet {
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long for the path of a Unix socket
	must(t, err)
	k := &kubelet{t: t, api: api, network: n, dir: dir, logs: filepath.Join(*logDir, n.namespace), workers: map[string]*worker{}}
	must(t, os.MkdirAll(k.logs, 0o755))
	t.Cleanup(func() {
		k.running.Wait()
		must(t, os.RemoveAll(dir))
	})
	watch(t, api, k.podPath(""), k.podChanged)
	return k
}

// podPath returns the API path of a pod, or of all pods if name is empty.
func (k *kubelet) podPath(name string) string {
	return strings.TrimSuffix("/api/v1/namespaces/"+k.network.namespace+"/pods/"+name, "/")
}

// emptyDir returns the directory of a volume that lasts as long as the pod with the given UID.
func (k *kubelet) emptyDir(uid, volume string) string { return filepath.Join(k.dir, uid, volume) }

func (k *kubelet) podChanged(p pod, exists bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch w := k.workers[p.Metadata.UID]; {
	case w == nil && exists:
		w = &worker{k: k, latest: p}
		k.workers[p.Metadata.UID] = w
		k.running.Go(w.run)
	case w != nil && exists:
		w.latest = p
	case w != nil:
		w.isGone = true
		delete(k.workers, p.Metadata.UID)
	}
	k.fewest = min(k.fewest, k.count(func(w *worker) bool { return w.latest.isAvailable() }))
}

// count returns the number of workers that satisfy f. The caller must hold k.mu.
func (k *kubelet) count(f func(*worker) bool) (n int) {
	for _, w := range k.workers {
		if f(w) {
			n++
		}
	}
	return n
}

// pods returns the pods as the API server has last reported them, sorted by name.
func (k *kubelet) pods() (all []pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.workers {
		all = append(all, w.latest)
	}
	slices.SortFunc(all, func(a, b pod) int { return cmp.Compare(a.Metadata.Name, b.Metadata.Name) })
	return all
}

// fewestAvailable returns the lowest number of pods that were available at any time since its previous call.
func (k *kubelet) fewestAvailable() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	fewest := k.fewest
	k.fewest = k.count(func(w *worker) bool { return w.latest.isAvailable() })
	return fewest
}

func (k *kubelet) setFaults(f faults) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.faults = f
}

// attach reports whether w may create its sandbox.
func (k *kubelet) attach(w *worker) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	limit := k.faults.maxAttached
	w.isAttached = w.isAttached || limit == 0 || k.count(func(w *worker) bool { return w.isAttached }) < limit
	return w.isAttached
}

// setPower turns the machines of pods off or on. A pod without power is not ready, as the node lifecycle controller
// would report, but keeps its address in the API. It cannot finish terminating. With power, it gets a new address.
func (k *kubelet) setPower(on bool, pods ...pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range pods {
		w := k.workers[p.Metadata.UID]
		if w.isOff = !on; w.isOff {
			w.container.Load().kill()
		}
	}
}

// crash kills the containers of pods. They restart at the same addresses.
func (k *kubelet) crash(pods ...pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range pods {
		k.workers[p.Metadata.UID].container.Load().kill()
	}
}

// exec runs a program in a running pod, like kubectl exec.
func (k *kubelet) exec(p pod, args ...string) (string, error) {
	k.mu.Lock()
	s := k.workers[p.Metadata.UID].sandbox.Load()
	k.mu.Unlock()
	return output(s.command(nil, args...))
}

// curl sends a request to a port on the loopback interface of a running pod, as curl does through kubectl port-forward. The
// error for a status of 400 or more contains the status and the response.
func (k *kubelet) curl(p pod, method, portAndPath string) error {
	k.mu.Lock()
	s := k.workers[p.Metadata.UID].sandbox.Load()
	k.mu.Unlock()
	_, err := output(exec.Command("nsenter", fmt.Sprint("--target=", s.cmd.Process.Pid), "--net",
		"curl", "-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "60", "-X", method, "http://127.0.0.1"+portAndPath))
	return err
}
