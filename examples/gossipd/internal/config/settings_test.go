package config

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func TestDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "300ms": 300 * time.Millisecond, "1h30m": 90 * time.Minute,
		"1d": day, "2w": 14 * day, "1w2d12h": 9*day + 12*time.Hour, "1.5d": 36 * time.Hour, "1d 12h": 36 * time.Hour, "-1d": -day,
	} {
		var d Duration
		if err := d.Set(text); time.Duration(d) != want || err != nil {
			t.Errorf("Set(%q) makes %v, %v, want %v", text, time.Duration(d), err, want)
		}
	}
	for _, text := range []string{"", "10", "1y", "d", "1..5d", "1000000w"} {
		if d, err := api.ParseDuration(text); err == nil || !strings.Contains(err.Error(), "use a value such as 30s") {
			t.Errorf("ParseDuration(%q) = %v, %v, want an error with examples", text, d, err)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]size{
		"0": 0, "4096": 4096, "512KiB": 512 << 10, "4MiB": 4 << 20, "4 MB": 4 << 20, "4m": 4 << 20, "1.5M": 3 << 19, "1G": 1 << 30,
	} {
		var s size
		if err := s.Set(text); s != want || err != nil {
			t.Errorf("Set(%q) makes %d, %v, want %d", text, s, err, want)
		}
	}
	for _, text := range []string{"", "4x", "-1", "MiB", "9000T", "NaN", "4MiBit"} {
		if err := new(size).Set(text); err == nil || !strings.Contains(err.Error(), "use a value such as 512KiB or 4MiB") {
			t.Errorf("Set(%q) = %v, want an error with examples", text, err)
		}
	}
}

// TestOriginsLimit checks that Limits.Origins, which has no flag, is left to the library. The library derives it from
// the other limits.
func TestOriginsLimit(t *testing.T) {
	for _, keys := range []Count{0, 20, 2 << 20} {
		if got := (&Settings{maxKeys: keys}).limits().Origins; got != 0 {
			t.Errorf("with --max-keys=%d, Limits.Origins is %d, want 0", keys, got)
		}
	}
}

// TestSuspiciousSettings checks the warnings for settings that are valid but probably mistakes.
func TestSuspiciousSettings(t *testing.T) {
	const punctuation, address = "punctuation or whitespace", "other machines cannot reach this node"
	for _, c := range []struct{ cluster, listen, seeds, keep, want string }{
		{cluster: "demo"},
		{cluster: "demo-1", listen: "127.0.0.1:7946", seeds: "127.0.0.1:7947"},
		{cluster: "demo,", want: punctuation},
		{cluster: `"demo"`, want: punctuation},
		{cluster: "demo\r", want: punctuation},
		{cluster: "demo", keep: "config:,user:"},
		{cluster: "demo", listen: "127.0.0.1:7946", seeds: "10.0.0.1:7946", want: address},
		{cluster: "demo", listen: ":7946", seeds: "10.0.0.1:7946"},
	} {
		var logs strings.Builder
		s := Settings{Cluster: c.cluster, Name: "a", Listen: c.listen, Store: t.TempDir(), logFormat: "JSON"}
		if err := errors.Join(s.seeds.Set(c.seeds), s.keep.Set(c.keep)); err != nil {
			t.Fatal(err)
		}
		cfg, err := s.NodeConfig(&logs)
		if err != nil {
			t.Errorf("%+v: error %v, want nil", c, err)
		}
		s.Warn(cfg.Logger)
		if !strings.Contains(logs.String(), c.want) || (logs.Len() == 0) != (c.want == "") {
			t.Errorf("%+v: the log is %q, want %q in it", c, &logs, c.want)
		}
	}
	s := Settings{trustedOrigins: []string{"https://ops.example/"}}
	if got := s.Origins(); got[0] != "https://ops.example" {
		t.Errorf("trusted origins are %q, want no slash at the end", got)
	}
}

func TestKeepIsNoRegularExpression(t *testing.T) {
	for prefix, isValid := range map[string]bool{"*": true, "config:*": true, "^config:": false, "config:.*": false, ".*": false} {
		s := Settings{Cluster: "demo", Name: "a", Store: t.TempDir(), logFormat: "JSON", keep: []string{prefix}}
		_, err := s.NodeConfig(io.Discard)
		if (err == nil) != isValid || err != nil && !strings.Contains(err.Error(), "--keep: ") {
			t.Errorf("--keep %s: error %v, want valid: %t, or an error that names the flag", prefix, err, isValid)
		}
	}
}
