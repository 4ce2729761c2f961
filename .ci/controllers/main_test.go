// Package controllers tests the Kubernetes manifests under a real control plane: etcd, the API server, the controller
// manager and the scheduler. A real kubelet needs a container runtime, so a stand-in runs each pod as a process in its
// own namespaces. Run the tests with .ci/kubernetes, as root on Linux.
//
//   - scenarios_test.go has the scenarios, and says which of them need an operator.
//   - placement_test.go checks that the pods of all manifests are admitted, and spread over zones and machines.
//   - cluster_test.go has the steps of the scenarios, workloads_test.go the programs, and load_test.go the writes.
//   - controlplane_test.go starts the control plane, and api_test.go is its client.
//   - kubelet_test.go, worker_test.go and prober_test.go stand in for the kubelet, and sandbox_test.go for the runtime.
//   - network_test.go stands in for the pod network and the cluster's DNS server, and database_test.go runs PostgreSQL on it.
package controllers

import (
	"flag"
	"log"
	"os"
	"testing"
	"time"
)

var (
	imageDir = flag.String("images", "", "`directory` with a statically linked program for each image")
	logDir   = flag.String("logs", "", "`directory` for the logs of the control plane and the pods")
)

// TestMain runs the tests. The kubelet also re-executes this binary as the sandbox of a pod.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "sandbox" {
		if err := runSandbox(os.Args[2], os.Args[3], os.Args[4:]); err != nil {
			log.Fatal("sandbox: ", err)
		}
		return
	}
	os.Exit(m.Run())
}

const (
	// patience bounds every wait for something that must happen. It is generous, because the machine may be busy.
	patience = 6 * time.Minute
	// pollInterval is the time between two checks of the state of other processes.
	pollInterval = 100 * time.Millisecond
)

// await polls f until it returns nil.
func await(t *testing.T, what string, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(pollInterval) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("wait for %s: %v", what, err)
		}
	}
}

// must ends the test if err is not nil.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
