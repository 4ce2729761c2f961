package grpctransport

import (
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine/transport"
)

func TestVulnerableVersions(t *testing.T) {
	for version, want := range map[string]bool{
		"1.66.2": true, "1.79.3": true, "1.82.2": true, "1.83.1": true, "1.84.0-dev": true,
		"1.83.2": false, "1.83.10": false, "1.84.0": false, "1.87.0-dev": false, "1.100.0": false,
	} {
		var log strings.Builder
		warnIfVulnerable(slog.New(slog.NewTextHandler(&log, nil)), version)
		if got := log.Len() > 0; got != want {
			t.Errorf("gRPC %s: log %q, want a warning: %t", version, &log, want)
		}
	}
}

// TestVersionWarningIsLoggedOnce checks that two Transports log no more than a single check of the version does.
func TestVersionWarningIsLoggedOnce(t *testing.T) {
	var got, want strings.Builder
	warnIfVulnerable(slog.New(slog.NewTextHandler(&want, nil)), grpc.Version)
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&got, nil)))
	versionWarning = sync.Once{}
	for range 2 {
		n, err := Register(grpc.NewServer(), transport.MakeAddr("tcp", "127.0.0.1:1"), nil)
		if err != nil {
			t.Fatal(err)
		}
		n.Close()
	}
	if strings.Count(got.String(), "fixed_in") != strings.Count(want.String(), "fixed_in") {
		t.Errorf("log %q, want %q", &got, &want)
	}
}

func TestSecurityPolicyNamesPatchedVersion(t *testing.T) {
	policy, err := os.ReadFile("../../SECURITY.md")
	if want := "google.golang.org/grpc@v" + patchedVersion; !strings.Contains(string(policy), want) {
		t.Errorf("SECURITY.md does not name %s (error: %v)", want, err)
	}
}
