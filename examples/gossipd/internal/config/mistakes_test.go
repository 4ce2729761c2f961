package config

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// warningsFor returns what "gossipd run" would log about its settings with the given flags, or its error.
func warningsFor(t *testing.T, flags ...string) (string, error) {
	t.Helper()
	var s Settings
	var cmd cobra.Command
	s.AddFlags(&cmd)
	if err := cmd.ParseFlags(append([]string{"--cluster=demo", "--name=a"}, flags...)); err != nil {
		t.Fatal(err)
	}
	s.ReadFile(cmd.Flags())
	if _, err := s.NodeConfig(io.Discard); err != nil {
		return "", err
	}
	var log strings.Builder
	s.Warn(slog.New(slog.NewTextHandler(&log, nil)))
	return log.String(), nil
}

// TestMistakes checks that each likely mistake causes one warning, and that --strict rejects only those with which no
// write can succeed.
func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		flags, want string
		isRejected  bool
	}{
		{flags: "--max-bytes=50", want: "include the unit", isRejected: true},
		{flags: "--max-bytes=512B", want: "no write can succeed", isRejected: true},
		{flags: "--max-writer-bytes=10", want: "include the unit", isRejected: true},
		{flags: "--max-value=4", want: "include the unit", isRejected: true},
		{flags: "--max-keys=1", want: "no write can succeed", isRejected: true},
		{flags: "--max-bytes=2048", want: "include the unit"},
		{flags: "--max-bytes=50K", want: "applies to all nodes"},
		{flags: "--max-bytes=0.5", want: "selects the default"},
		{flags: "--max-value=0.5", want: "selects the default"},
		{flags: "--max-writer-bytes=.5", want: "selects the default"},
		{flags: "--memory=0.5", want: "selects the default"},
		{flags: "--max-writer-bytes=2048", want: "include the unit"},
		{flags: "--max-value=512", want: "include the unit"},
		{flags: "--max-bytes=1M --max-value=2M", want: "exceeds --max-bytes"},
		{flags: "--max-bytes=10M --max-writer-bytes=10G", want: "exceeds --max-bytes"},
		{flags: "--memory=256TiB", want: "exceeds the available memory"},
		{flags: "--memory=64MiB --max-bytes=1G", want: "may not fit in memory"},
		{flags: "--max-keys=4", want: "--max-keys"},
		{flags: "--max-tombstones=5", want: "--max-tombstones"},
		{flags: "--tombstone-ttl=1s", want: "have just expired"},
		{flags: "--stall-timeout=30ms", want: "--stall-timeout"},
		{flags: "--dns-server=127.0.0.1:0", want: "port 0"},
		{flags: "--zone=eu-west-1a,", want: "punctuation"},
		{flags: "--zone=“eu-west-1a”", want: "punctuation"},
		{flags: "--name=web-", want: "punctuation"},
		{flags: "--zone=eu–west–1a", want: "typographic dash"},
		{flags: "--cluster=prod\u2011eu", want: "typographic dash"},
		{flags: "--protect-deletions=user:*:name"},
		{flags: "--tls-ca=ca.pem --tls-names=a;b", want: "--tls-names"},
		{flags: "--max-bytes=50 --max-bytes=1048576"},
		{flags: "--max-bytes=0 --max-value=0MB --memory=0"},
		{flags: "--memory=64MiB --max-bytes=1MB --max-value=512B --max-writer-bytes=4K"},
		{flags: "--max-value=4096 --max-keys=1000 --max-write-rate=1 --max-watches=1 --tombstone-ttl=1h --stall-timeout=1s"},
		{flags: "--zone=zürich-1 --meta=--- --store=s --keep=config:*"},
	} {
		flags := strings.Fields(c.flags)
		log, err := warningsFor(t, flags...)
		if err != nil || !strings.Contains(log, c.want) || strings.Count(log, "\n") != min(len(c.want), 1) {
			t.Errorf("%s: log %q, error %v, want only a warning with %q", c.flags, log, err, c.want)
		}
		_, err = warningsFor(t, append(flags, "--strict")...)
		if errors.As(err, new(Error)) != c.isRejected || c.isRejected && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s --strict: error %v, want one: %t", c.flags, err, c.isRejected)
		}
	}
}

// TestDangerousMistakes checks that a mistake with which the node would lose or expose data is an error without --strict.
func TestDangerousMistakes(t *testing.T) {
	for _, c := range []struct {
		flags []string
		want  string
	}{
		{[]string{"--zone", "--store=s"}, "taken the flag --store"},
		{[]string{"--store=s", "--keep='config:'"}, "is quoted"},
		{[]string{"--store=s", "--keep=config: user:"}, "separate multiple prefixes with commas"},
		{[]string{"--protect-deletions=a:;b:"}, "separate multiple prefixes with commas"},
	} {
		if _, err := warningsFor(t, c.flags...); !errors.As(err, new(Error)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v, want %q", c.flags, err, c.want)
		}
	}
}

func TestProtectDeletionsReachesTheNode(t *testing.T) {
	var s Settings
	var cmd cobra.Command
	s.AddFlags(&cmd)
	if err := cmd.ParseFlags([]string{"--cluster=demo", "--name=a", "--protect-deletions=flag:, tenant:*:blocked:"}); err != nil {
		t.Fatal(err)
	}
	cfg, err := s.NodeConfig(io.Discard)
	if got, want := strings.Join(cfg.ProtectDeletions, " "), "flag: tenant:*:blocked:"; err != nil || got != want {
		t.Errorf("ProtectDeletions = %q, %v, want %q", got, err, want)
	}
}
