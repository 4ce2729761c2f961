package main

import (
	"regexp"
	"strings"
	"testing"
)

// TestDialOnlyCertificate checks that a dial-only node's certificate does not have to name its address.
func TestDialOnlyCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	certify(t, dir, "node.test")
	p := newProcess(t, "edge")
	p.want(`Configuration OK: would start node "edge" as dial-only`, "run", "--check", "--cluster=test", "--name=edge",
		"--dial-only", "--seeds=192.0.2.1:7946",
		"--tls-ca="+dir+"/ca.pem", "--tls-cert="+dir+"/node.pem", "--tls-key="+dir+"/node.key")
}

// TestZoneAndDialOnly runs a hub, and a dial-only node whose --listen is the hub's address and therefore unusable.
func TestZoneAndDialOnly(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addr, dir := hosts[0]+":"+freePort(t), t.TempDir()
	keys := "--shared-keys=" + write(t, dir, "keys", strings.Repeat("k", 43)+"=\n")
	hub := newProcess(t, "hub", "--cluster=test", "--name=hub", "--listen="+addr, "--zone=west", keys)
	edge := newProcess(t, "edge", "--cluster=test", "--name=edge", "--listen="+addr, "--seeds="+addr, keys,
		"--config="+write(t, dir, "edge.yaml", "dial-only: true\nzone: east\n"))
	hub.start()
	edge.start()
	edge.want("ready", "check", "--wait=30s")
	hub.follow("members", "--watch")("joined edge")
	for _, tc := range []struct {
		p          *process
		args, want string
	}{
		{hub, "members", `^NODE +ADDRESS +STATE +SINCE +ZONE +ROLE\nedge +- +alive .* ago +east +dial-only\nhub .* ago +west +-\s*$`},
		{hub, "members --json", `(?s)"zone": ?"east",\s*"dial_only": ?true.*"zone": ?"west"\s*}`},
		{hub, "status", `\nzone +west\nencryption +shared keys\n`},
		{edge, "status", `\nzone +east\nrole +dial-only\n`},
	} {
		if out, _ := tc.p.run(strings.Fields(tc.args)...); !regexp.MustCompile(tc.want).MatchString(out) {
			t.Errorf("%s on %s prints %q, want a match of %q", tc.args, tc.p.name, out, tc.want)
		}
	}
}
