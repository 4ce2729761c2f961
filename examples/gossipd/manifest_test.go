package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

// TestKubernetes runs the pods of both StatefulSet manifests as local processes, with the DNS records that
// Kubernetes would create. The name of the headless service resolves to all pods.
func TestKubernetes(t *testing.T) {
	skipIfShort(t)
	for _, file := range []string{"kubernetes.yaml", "kubernetes-tls.yaml"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			port, metrics := sharedPort(t), freePort(t)
			docs := yaml.NewDecoder(strings.NewReader(strings.ReplaceAll(sample(t, file, port), "9946", metrics)))
			var service, set, budget any
			for _, doc := range []*any{&service, &set, &budget} {
				if err := docs.Decode(doc); err != nil {
					t.Fatal(err)
				}
			}
			domain := text(service, "metadata.name")
			labels := text(set, "spec.template.metadata.labels")
			pod := at(set, "spec.template.spec")
			container := at(pod, "containers.0")
			for _, c := range []struct{ name, got, want string }{
				{"IP of the service", text(service, "spec.clusterIP"), "None"},
				{"addresses of pods that are not ready", text(service, "spec.publishNotReadyAddresses"), "true"},
				{"pods of the service", text(service, "spec.selector"), labels},
				{"pods of the set", text(set, "spec.selector.matchLabels"), labels},
				{"pods of the budget", text(budget, "spec.selector.matchLabels"), labels},
				{"pods that are spread", text(pod, "topologySpreadConstraints.0.labelSelector.matchLabels"), labels},
				{"service of the set", text(set, "spec.serviceName"), domain},
				{"number of pods", text(set, "spec.replicas"), strconv.Itoa(len(hosts))},
				{"port of the service", text(service, "spec.ports.0.port"), port},
				{"port of the pods", text(container, "ports.0.containerPort"), port},
				{"port for metrics of the service", text(service, "spec.ports.1.port"), metrics},
				{"port for metrics of the pods", text(container, "ports.1.containerPort"), metrics},
				{"name of the port for metrics", text(container, "ports.1.name"), "metrics"},
				{"port of the readiness probe", text(container, "readinessProbe.httpGet.port"), "metrics"},
				{"path of the readiness probe", text(container, "readinessProbe.httpGet.path"), "/ready"},
				{"port of the liveness probe", text(container, "livenessProbe.httpGet.port"), "metrics"},
				{"directory of the volume", text(container, "volumeMounts.0.mountPath"), "/data"},
				{"directory of the control API", text(container, "volumeMounts.1.mountPath"), "/tmp"},
			} {
				if c.got != c.want {
					t.Errorf("%s is %s, want %s", c.name, c.got, c.want)
				}
			}

			records := map[string][]string{domain: hosts[:]}
			var names []string
			for i, host := range hosts {
				pod := fmt.Sprintf("%s-%d", text(set, "metadata.name"), i)
				names = append(names, pod)
				records[pod+"."+domain] = []string{host}
			}
			secret := makeSecret(t, domain)
			nodes := runManifest(t, port, records, names, words(container, "args"))
			for i, p := range nodes {
				here := strings.NewReplacer("=/tls/", "="+secret+"/", "--metrics=", "--metrics="+hosts[i])
				for n, arg := range p.args {
					p.args[n] = here.Replace(arg)
				}
			}
			formCluster(t, nodes, "gossipd", "check")
			for _, host := range hosts {
				for _, probe := range []string{"readinessProbe", "livenessProbe"} {
					resp, err := httpGet("http://" + host + ":" + metrics + text(container, probe+".httpGet.path"))
					if err != nil {
						t.Fatal(err)
					}
					resp.Body.Close()
					if resp.StatusCode != http.StatusOK {
						t.Errorf("%s of a node that is ready: status %d, want 200", probe, resp.StatusCode)
					}
				}
			}
		})
	}
}

// TestKubernetesFullRestart stops all pods of kubernetes.yaml, and starts them with their volumes at new addresses.
// They must become ready without "gossipd bootstrap", although their stores list peers that no longer exist.
func TestKubernetesFullRestart(t *testing.T) {
	skipIfShort(t)
	moved := []string{"127.0.0.5", "127.0.0.6", "127.0.0.7"}
	if !hasAddresses(moved) {
		t.Skip(`requires 127.0.0.2 to 127.0.0.7; on macOS, add each with "sudo ifconfig lo0 alias"`)
	}
	t.Parallel()
	port := sharedPort(t)
	docs := yaml.NewDecoder(strings.NewReader(sample(t, "kubernetes.yaml", port)))
	var set any
	for range 2 { // the StatefulSet follows the Service
		if err := docs.Decode(&set); err != nil {
			t.Fatal(err)
		}
	}
	args := append(words(set, "spec.template.spec.containers.0.args"), "--metrics=127.0.0.1:0")
	nodes := runManifest(t, port, map[string][]string{"gossipd": hosts[:]}, []string{"a", "b", "c"}, args)
	formCluster(t, nodes, "gossipd", "check")
	nodes[0].want("", "put", "--stored", "config:size", "large")
	for _, p := range nodes {
		p.stop(os.Kill)
	}
	names := dnsServer(t, map[string][]string{"gossipd": moved})
	for i, p := range nodes {
		p.args = append(p.args, "--listen="+moved[i]+":"+port, "--dns-server="+names)
		p.start()
	}
	for _, p := range nodes {
		p.want("ready", "check", "--wait=1m")
		p.want("large", "get", "config:size")
	}
}

// TestManifestResources checks each manifest against the data that gossipd accepts with its memory limit.
func TestManifestResources(t *testing.T) {
	quantity := func(doc any, path string) (mib int64) {
		if _, err := fmt.Sscanf(text(doc, path), "%dMi", &mib); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return mib << 20
	}
	t.Setenv("GOMEMLIMIT", "")
	files, _ := filepath.Glob("kubernetes*.yaml")
	volumes := 0
	for _, file := range files {
		var workload any
		for docs := yaml.NewDecoder(strings.NewReader(sample(t, file, "7946"))); at(workload, "spec.template") == nil; {
			if workload = nil; docs.Decode(&workload) != nil {
				t.Fatalf("%s has no workload", file)
			}
		}
		pod := at(workload, "spec.template.spec")
		container := at(pod, "initContainers.0")
		if container == nil {
			container = at(pod, "containers.0")
		}
		memory := quantity(container, "resources.limits.memory")
		if got := quantity(container, "resources.requests.memory"); got != memory {
			t.Errorf("%s requests %d bytes of memory, but gossipd plans with %d", file, got, memory)
		}
		if got, want := text(container, "resizePolicy"), "[map[resourceName:memory restartPolicy:RestartContainer]]"; got != want {
			t.Errorf("%s has the resize policy %s, want %s", file, got, want)
		}
		claim := at(workload, "spec.volumeClaimTemplates.0")
		if claim == nil {
			continue
		}
		volumes++
		var s config.Settings
		var cmd cobra.Command
		s.AddFlags(&cmd)
		parseErr := cmd.ParseFlags(append(words(container, "args")[1:], fmt.Sprint("--memory=", memory)))
		cfg, err := s.NodeConfig(io.Discard)
		if err := errors.Join(parseErr, err); err != nil {
			t.Fatal(err)
		}
		// A node holds up to 30/16 of its limit, its store takes up to three times that, and a file system needs a tenth.
		if got, need := quantity(claim, "spec.resources.requests.storage"), cfg.Limits.Bytes*30/16*3*11/10; got < need {
			t.Errorf("%s claims %d MiB, but the store can need %d MiB", file, got>>20, need>>20)
		}
	}
	if volumes < 2 {
		t.Errorf("found %d volumes in %q, want those of both StatefulSets", volumes, files)
	}
}

// makeSecret returns a directory with the files of the gossipd-tls secret. The certificate is valid for name.
func makeSecret(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	certify(t, dir, name)
	for from, to := range map[string]string{"ca.pem": "ca.crt", "node.pem": "tls.crt", "node.key": "tls.key"} {
		if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestKubernetesSidecar runs the sidecar containers of three pods as one cluster, with the TLS flags from
// kubernetes-tls.yaml. It also checks that their cluster name and seeds match kubernetes.yaml.
func TestKubernetesSidecar(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port, metrics := sharedPort(t), freePort(t)
	var deployment any
	if err := yaml.Unmarshal([]byte(strings.ReplaceAll(sample(t, "kubernetes-sidecar.yaml", port), "9946", metrics)), &deployment); err != nil {
		t.Fatal(err)
	}
	sidecar := at(deployment, "spec.template.spec.initContainers.0")
	if policy := text(sidecar, "restartPolicy"); policy != "Always" {
		t.Errorf("restart policy of the sidecar is %s: the service would never start", policy)
	}
	args, others := words(sidecar, "args"), sample(t, "kubernetes.yaml", port)
	for _, arg := range args {
		if flag, _, _ := strings.Cut(arg, "="); (flag == "--cluster" || flag == "--seeds") && !strings.Contains(others, "- "+arg+"\n") {
			t.Errorf("the sidecar has %s, and the nodes of kubernetes.yaml do not", arg)
		}
	}
	secret := makeSecret(t, "gossipd")
	args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--shared-keys=") })
	for line := range strings.Lines(sample(t, "kubernetes-tls.yaml", port)) {
		if flag, ok := strings.CutPrefix(strings.TrimSpace(line), "- --tls-"); ok {
			flag, _, _ = strings.Cut(flag, " #")
			args = append(args, "--tls-"+strings.Replace(flag, "=/tls/", "="+secret+"/", 1))
		}
	}
	nodes := runManifest(t, port, map[string][]string{"gossipd": hosts[:]}, []string{"shop-a", "shop-b", "shop-c"}, args)
	for i, p := range nodes {
		p.args = append(p.args, "--metrics="+hosts[i]+":"+metrics)
	}
	formCluster(t, nodes, "gossipd", "check")
	resp, err := httpGet("http://" + hosts[0] + ":" + text(sidecar, "startupProbe.httpGet.port") + text(sidecar, "startupProbe.httpGet.path"))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("startup probe of a node that is ready: status %d, want 200", resp.StatusCode)
	}
}

// TestTLSManifestMatches checks that kubernetes-tls.yaml has all lines of kubernetes.yaml, except those for the shared key.
func TestTLSManifestMatches(t *testing.T) {
	rest := strings.SplitAfter(sample(t, "kubernetes-tls.yaml", "7946"), "\n")
	for line := range strings.Lines(sample(t, "kubernetes.yaml", "7946")) {
		if strings.HasPrefix(line, "#") || strings.Contains(line, "keys") {
			continue
		}
		i := slices.Index(rest, line)
		if i < 0 {
			t.Fatalf("this line of kubernetes.yaml is missing or out of order in kubernetes-tls.yaml: %s", line)
		}
		rest = rest[i+1:]
	}
}

// TestCompose runs the services of compose.yaml as local processes, with the DNS records that Compose would create:
// one name per service, and an alias that they all share.
func TestCompose(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port := sharedPort(t)
	var file any
	if err := yaml.Unmarshal([]byte(sample(t, "compose.yaml", port)), &file); err != nil {
		t.Fatal(err)
	}
	records := make(map[string][]string)
	var names []string
	var service any
	for name := range at(file, "services").(map[string]any) {
		service = at(file, "services."+name)
		if host := text(service, "hostname"); host != name {
			t.Errorf("host name of %s is %s", name, host)
		}
		host := hosts[len(names)]
		names = append(names, name)
		records[name] = []string{host}
		for _, alias := range words(service, "networks.default.aliases") {
			records[alias] = append(records[alias], host)
		}
	}
	nodes := runManifest(t, port, records, names, strings.Fields(text(service, "command")))
	probe := words(service, "healthcheck.test")[1:]
	formCluster(t, nodes, probe...)
}

// TestComposeBuildsOnce checks that only one service builds the shared image, and that no service tries to pull it.
func TestComposeBuildsOnce(t *testing.T) {
	var file any
	if err := yaml.Unmarshal([]byte(sample(t, "compose.yaml", "7946")), &file); err != nil {
		t.Fatal(err)
	}
	builds := 0
	for name, service := range at(file, "services").(map[string]any) {
		if at(service, "build") != nil {
			builds++
		} else if policy := text(service, "pull_policy"); policy != "never" {
			t.Errorf("pull policy of %s is %s, want never", name, policy)
		}
	}
	if builds != 1 {
		t.Errorf("%d services build the image, want 1", builds)
	}
}

// TestCertManagerCA checks the CA in the header of kubernetes-tls.yaml. cert-manager renews the CA with a third of
// its duration left, but copies it to ca.crt only when it renews the nodes' certificate, which lasts 90 days.
func TestCertManagerCA(t *testing.T) {
	var resources strings.Builder
	for line := range strings.Lines(sample(t, "kubernetes-tls.yaml", "7946")) {
		if line, ok := strings.CutPrefix(line, "#   "); ok {
			resources.WriteString(line)
		}
	}
	for resource := range strings.SplitSeq(resources.String(), "---\n") {
		var doc any
		if err := yaml.Unmarshal([]byte(resource), &doc); err != nil {
			t.Fatal(err)
		}
		if text(doc, "spec.isCA") != "true" {
			continue
		}
		if d, err := time.ParseDuration(text(doc, "spec.duration")); err != nil || d/3 < 90*24*time.Hour {
			t.Errorf("duration of the CA = %v, %v, want at least 270 days", d, err)
		}
		if policy := text(doc, "spec.privateKey.rotationPolicy"); policy != "Never" {
			t.Errorf("rotation policy of the CA's key is %s, want Never", policy)
		}
		return
	}
	t.Error("the header defines no CA")
}

// TestUnitAvoidsNewSpecifier checks that the unit and its advice work on Ubuntu 22.04, which has systemd 249.
func TestUnitAvoidsNewSpecifier(t *testing.T) {
	if strings.Contains(sample(t, "gossipd.service", "7946"), "%d") {
		t.Error("gossipd.service uses the specifier for the credentials directory, which requires systemd 251")
	}
}

// runManifest prepares a "gossipd run" process for each name, with the arguments from a manifest. Extra flags give
// each node the name, address and store that its container would have.
func runManifest(t *testing.T, port string, records map[string][]string, names, args []string) (nodes []*process) {
	t.Helper()
	if args[0] != "run" {
		t.Fatalf("the manifest runs gossipd %q", args)
	}
	server := dnsServer(t, records)
	args = slices.Clone(args)
	key := write(t, t.TempDir(), "shared.key", testKey)
	mounted := strings.NewReplacer("/keys/shared.key", key, "/run/secrets/shared.key", key)
	for i, arg := range args {
		args[i] = mounted.Replace(arg)
	}
	if flags := strings.Join(args, " "); !strings.Contains(flags, key) && !strings.Contains(flags, "--tls-cert") {
		t.Fatalf("the manifest has no credentials, which only the loopback addresses of this test would allow: %s", flags)
	}
	for i, name := range names {
		nodes = append(nodes, newProcess(t, name, append(args[1:len(args):len(args)], "--name="+name, "--listen="+hosts[i]+":"+port,
			"--store="+filepath.Join(t.TempDir(), "store"), "--dns-server="+server)...))
	}
	return nodes
}

// formCluster starts nodes, runs their readiness probe, and checks that a write reaches all of them.
func formCluster(t *testing.T, nodes []*process, probe ...string) {
	t.Helper()
	for _, p := range nodes {
		p.start()
	}
	for _, p := range nodes {
		p.want("ready", append(probe[1:len(probe):len(probe)], "--wait=30s")...)
	}
	nodes[0].want("", "put", "color", "red")
	for _, p := range nodes {
		p.follow("watch")("added color = red")
	}
}

// sample returns the contents of a file in this directory, with port substituted for 7946.
func sample(t *testing.T, name, port string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "7946", port)
}

// at returns the part of a YAML document at a path such as "spec.ports.0", or nil if it does not exist.
func at(doc any, path string) any {
	for key := range strings.SplitSeq(path, ".") {
		if items, ok := doc.([]any); ok {
			i, err := strconv.Atoi(key)
			if err != nil || i >= len(items) {
				return nil
			}
			doc = items[i]
			continue
		}
		fields, _ := doc.(map[string]any)
		doc = fields[key]
	}
	return doc
}

// text returns the value at a path of a document, as text.
func text(doc any, path string) string { return fmt.Sprint(at(doc, path)) }

// words returns the items of the list at a path.
func words(doc any, path string) (words []string) {
	items, _ := at(doc, path).([]any)
	for _, item := range items {
		words = append(words, fmt.Sprint(item))
	}
	return words
}
