package grapevine_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// derivedConfig returns the configuration that Start derives from cfg. The node never runs, so it dials no seed.
func derivedConfig(t *testing.T, cfg grapevine.Config) (derived gossip.Config) {
	t.Helper()
	errAbort := errors.New("aborted by the test")
	cfg.Cluster, cfg.Name = "test", "a"
	cfg.Configure = func(c *gossip.Config) { derived = *c }
	cfg.Setup = func(*grapevine.Node) error { return errAbort }
	if _, err := grapevine.Start(t.Context(), cfg); !errors.Is(err, errAbort) {
		t.Fatalf("Start = %v, want the error of Setup", err)
	}
	return derived
}

func TestDefaultPorts(t *testing.T) {
	// The transport rejects TLS without a certificate before it binds the port, and its error names the address.
	_, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", TLS: new(tls.Config)})
	if err == nil || !strings.Contains(err.Error(), `":7946"`) {
		t.Errorf("Start with the default Listen = %v, want an error about :7946", err)
	}
	for listen, want := range map[string]string{"": "7946", ":0": "7946", "[::1]:9000": "9000", "unix:/s": "7946"} {
		// A dial-only node does not bind the address in Listen.
		seeds := derivedConfig(t, grapevine.Config{Listen: listen, DialOnly: true, Seeds: []string{"127.0.0.1"}}).Resolvers
		if got, err := seeds[0].Resolve(t.Context()); err != nil || got[0].String() != "127.0.0.1:"+want {
			t.Errorf("Listen %q: seed = %v, %v, want port %s", listen, got, err, want)
		}
	}
}

func TestWarningsOnly(t *testing.T) {
	logger := derivedConfig(t, grapevine.Config{Listen: anyPort}).Logger.With("self", 1).WithGroup("g")
	var out bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out) // the default handler of slog writes to package log
	logger.Info("routine")
	logger.Warn("problem")
	if got := out.String(); strings.Contains(got, "routine") || !strings.Contains(got, "problem self=1") {
		t.Errorf("log = %q, want only the warning", got)
	}
}
