package grapevine

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

func TestDefaultPorts(t *testing.T) {
	if got := new(Config).listenAddress(); got != ":7946" {
		t.Errorf("default Listen = %q, want :7946", got)
	}
	for listen, want := range map[string]string{"": "7946", ":0": "7946", "[::1]:9000": "9000", "unix:/s": "7946"} {
		seeds, err := (&Config{Listen: listen, Seeds: []string{"127.0.0.1"}}).seeds()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := seeds[0].Resolve(t.Context()); err != nil || got[0].String() != "127.0.0.1:"+want {
			t.Errorf("Listen %q: seed = %v, %v, want port %s", listen, got, err, want)
		}
	}
}

func TestWarningsOnly(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(warningsOnly{slog.NewTextHandler(&out, nil)}).With("self", 1).WithGroup("g")
	log.Info("routine")
	log.Warn("problem")
	if got := out.String(); strings.Contains(got, "routine") || !strings.Contains(got, "problem self=1") {
		t.Errorf("log = %q, want only the warning", got)
	}
}
