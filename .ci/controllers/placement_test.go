package controllers

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// copies is the number of times that each manifest is placed in each pool. The scheduler breaks ties at random, so a
// single copy of a manifest that does not spread its pods would pass in up to a third of the runs.
const copies = 4

// The label "warn" makes kubectl fail on a workload whose pods the label "enforce" would refuse later.
const restrictedNamespace = `---
apiVersion: v1
kind: Namespace
metadata:
  name: %s
  labels: {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/warn: restricted}
  annotations: {scheduler.alpha.kubernetes.io/node-selector: pool=%s}
`

// The kubelet keeps the data of each claim itself, but the scheduler places a pod only once its claim is bound to a volume.
// The test creates the claims already bound, because the controller that binds them takes minutes on a busy machine.
const boundClaim = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]d}
spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /unused}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {namespace: %[1]s, name: data-gossipd-%[2]d, annotations: {pv.kubernetes.io/bind-completed: "yes"}}
spec: {volumeName: %[1]s-%[2]d, resources: {requests: {storage: 10Gi}}, accessModes: [ReadWriteOnce]}
`

// createNamespace creates a namespace that enforces the "restricted" Pod Security Standard, and whose pods run in p. If
// hasStore is set, it also creates the claims of gossipd's StatefulSet.
func (cp *controlPlane) createNamespace(t *testing.T, name string, p pool, hasStore bool) {
	t.Helper()
	objects := fmt.Sprintf(restrictedNamespace, name, p)
	if hasStore {
		for i := range replicas {
			objects += fmt.Sprintf(boundClaim, name, i)
		}
	}
	cp.kubectl(t, objects, "create", "--filename=-")
}

// apply applies a manifest, and returns the list of its objects. An unknown field or a warning ends the test.
func (cp *controlPlane) apply(t *testing.T, namespace, manifest string) string {
	t.Helper()
	return cp.kubectl(t, manifest, "apply", "--filename=-", "--namespace="+namespace, "--validate=strict", "--warnings-as-errors")
}

// testManifests checks the placement of all manifests, including those that no scenario runs. Their pods are scheduled,
// but never start.
func testManifests(t *testing.T, cp *controlPlane) {
	t.Run("unrestricted pod", func(t *testing.T) {
		cp.createNamespace(t, "unrestricted", zoned, false)
		const plain = `{"metadata": {"name": "plain"}, "spec": {"containers": [{"name": "plain", "image": "plain"}]}}`
		err := cp.api.do("POST", "/api/v1/namespaces/unrestricted/pods", plain)
		if !hasStatus(err, http.StatusForbidden) || !strings.Contains(err.Error(), "violates PodSecurity") {
			t.Errorf("create a pod without a security context: got %v, want a violation of PodSecurity", err)
		}
	})
	files, err := filepath.Glob("examples/*/kubernetes*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no manifests: %v", err)
	}
	files = append(files, settings.manifest)
	for i, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		for _, p := range []pool{zoned, unzoned} {
			t.Run(fmt.Sprint(p, "/", strings.TrimPrefix(file, "examples/")), func(t *testing.T) {
				for n := range copies {
					checkSpread(t, p, place(t, cp, fmt.Sprintf("%s-%d-%d", p, i, n), p, string(text)))
				}
			})
		}
	}
}

// place applies a manifest in a new namespace, and returns its pods once all of them have a machine.
func place(t *testing.T, cp *controlPlane, namespace string, p pool, manifest string) (pods []pod) {
	t.Helper()
	cp.createNamespace(t, namespace, p, strings.Contains(manifest, "volumeClaimTemplates:"))
	var mu sync.Mutex // guards scheduled
	scheduled := map[string]pod{}
	watch(t, cp.api, "/api/v1/namespaces/"+namespace+"/pods", func(p pod, _ bool) {
		mu.Lock()
		defer mu.Unlock()
		if p.Spec.NodeName != "" {
			scheduled[p.Metadata.Name] = p
		}
	})
	if objects := cp.apply(t, namespace, manifest); !strings.Contains(objects, "poddisruptionbudget") {
		t.Errorf("the manifest has no disruption budget:\n%s", objects)
	}
	await(t, "the scheduler", func() error {
		mu.Lock()
		defer mu.Unlock()
		if pods = slices.Collect(maps.Values(scheduled)); len(pods) != replicas {
			return fmt.Errorf("%d pods in %s have a machine, want %d", len(pods), namespace, replicas)
		}
		return nil
	})
	return pods
}

// checkSpread checks that the pods are in the pool p, and that each has its own zone or, without zones, its own machine.
func checkSpread(t *testing.T, p pool, pods []pod) {
	t.Helper()
	taken := map[string]string{}
	for _, pod := range pods {
		name, zone := pod.Metadata.Name, machineZones[pod.Spec.NodeName]
		if (zone != "") != (p == zoned) {
			t.Errorf("%s is on machine %s, which is not in the pool %s", name, pod.Spec.NodeName, p)
		}
		where := "in zone " + zone
		if zone == "" {
			where = "on machine " + pod.Spec.NodeName
		}
		if other, ok := taken[where]; ok {
			t.Errorf("%s and %s are both %s", other, name, where)
		}
		taken[where] = name
	}
}
