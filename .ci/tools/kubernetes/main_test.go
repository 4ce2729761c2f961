package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCheck damages a correct manifest in one way at a time, both as a file and as a block of a Markdown page.
func TestCheck(t *testing.T) {
	correct, err := os.ReadFile("../../../examples/service/kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ old, new, want string }{
		{"", "", "<nil>"},
		{"replicas:", "replica:", "unknown field"},
		{"runAsNonRoot: true", "runAsNonRoot: false", "runAsNonRoot"},
		{"cpu: 50m, ", "", "must request CPU and memory"},
		{", memory: 128Mi", "", "must request CPU and memory"},
		{"topologyKey: topology.kubernetes.io/zone", "topologyKey: kubernetes.io/hostname", "must have a spread constraint"},
		{"topologyKey: kubernetes.io/hostname", "topologyKey: rack", "must have a preferred anti-affinity"},
		{"labels: {app: jobs}", "labels: {app: other}", "that selects them"},
		{"ScheduleAnyway", "DoNotSchedule", "must not require the label"},
		{"      affinity:\n", "      nodeSelector: {topology.kubernetes.io/zone: a}\n      affinity:\n", "must not require the label"},
		{"\n---\n", "\n---\n{apiVersion: v1, kind: Pod}\n---\n", "no rules for that kind"},
	} {
		text := strings.Replace(string(correct), c.old, c.new, 1)
		for name, text := range map[string]string{"a.yaml": text, "a.md": "# Title\n\n```yaml\n" + text + "```\n"} {
			path := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := check(path); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s with %q for %q: got %v, want %s", name, c.new, c.old, err, c.want)
			}
		}
	}
}
