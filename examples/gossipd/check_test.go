package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/transport"
)

// contents returns the names and modification times of the files in dir.
func contents(t *testing.T, dir string) string {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		all.WriteString(f.Name() + " " + info.ModTime().String() + "\n")
	}
	return all.String()
}

// TestCheck runs "gossipd run --check" before, during and after a node's run. The check must not touch the store.
func TestCheck(t *testing.T) {
	t.Parallel()
	address, store := hosts[0]+":"+freePort(t), filepath.Join(t.TempDir(), "store")
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+address, "--store="+store, "--keep=config:")
	check := append([]string{"--check"}, p.args[1:len(p.args)-1]...)
	want := `would start node "a" at ` + address + ` in cluster "test"`
	p.want(want, append([]string{"run"}, check...)...)
	if _, err := os.Stat(store); err == nil {
		t.Errorf("a check creates %s", store)
	}
	p.start()
	p.want("", "put", "--stored", "config:color", "red")
	p.want(want, append([]string{"run"}, check...)...)
	p.want("red", "get", "config:color")
	p.stop(os.Kill)
	before := contents(t, store)
	p.want(want, append([]string{"run"}, check...)...)
	if after := contents(t, store); after != before {
		t.Errorf("a check changes the store from\n%sto\n%s", before, after)
	}
}

// TestCheckErrors checks that --check reports every problem, each on its own line and with a remedy.
func TestCheckErrors(t *testing.T) {
	dir := testenv.SocketDir(t)
	certify(t, dir, "node.test")
	config := write(t, dir, "gossipd.yaml", "clutser: demo\nname: a\nlog-level: loud\n")
	seeds := write(t, dir, "seeds", "10.0.0.1:7946\ndb.example:7946\n10.0.0.2\n")
	args := []string{
		"--config=" + config, "--advertise=10.0.0.1", "--seeds=a:1:1,file=" + seeds, "--trusted-origins=ops.example",
		"--tls-names=[", "--tls-ca=" + dir + "/ca.pem", "--tls-cert=" + dir + "/node.pem", "--tls-key=" + dir + "/nix.key",
		"--store=" + dir + "/nix/store", "--metrics=:99999", "--listen=198.51.100.1:7946", "--max-value=1GiB",
	}
	out, err := gossipd(t, "unix:"+dir+"/nix/api", "", append([]string{"run", "--check"}, args...)...)
	lines := strings.Split(errorText(err), "\n")
	// These texts depend on the operating system.
	_, noKey := os.Open(dir + "/nix.key")
	_, noParent := os.Stat(dir + "/nix")
	_, noDirectory := transport.Listen("unix:" + dir + "/nix/api")
	_, noAddress := transport.Listen("198.51.100.1:7946")
	for _, want := range []string{
		`gossipd.yaml:1: unknown setting "clutser": did you mean cluster? Otherwise, see "gossipd run --help"`,
		"gossipd.yaml:3: log-level: ",
		"--advertise: address 10.0.0.1: missing port in address: use HOST:PORT",
		`"a:1:1": too many colons in address: check --seeds`,
		`seeds: line 3: "10.0.0.2": missing port in address: a --seeds file must have one HOST:PORT per line`,
		"--trusted-origins: ",
		`--tls-names: "[": `,
		errorText(noKey) + ": check --tls-ca, --tls-cert and --tls-key",
		"/nix/store: " + errorText(errors.Unwrap(noParent)) + ": create the parent directory, or check --store",
		errorText(noDirectory) + ": create the directory, or check --api",
		"99999: invalid port: check --metrics",
		errorText(noAddress) + ": the address does not belong to this machine: check --listen",
		"--max-value exceeds 64MiB",
	} {
		found := 0
		for i, line := range lines {
			if strings.Contains(line, want) {
				lines, found = append(lines[:i:i], lines[i+1:]...), found+1
				break
			}
		}
		if found != 1 {
			t.Errorf("no line has %q", want)
		}
	}
	if len(lines) > 0 || out != "" {
		t.Errorf("the check also says %q, and prints %q", lines, out)
	}
}

// TestCheckVerdict checks the result of --check for valid, questionable and invalid settings.
func TestCheckVerdict(t *testing.T) {
	dir := testenv.SocketDir(t)
	const well, warned, twice = "Configuration OK: would start", "Configuration has warnings: would start", " use the same port"
	twoHosts := well
	if hosts[0] == hosts[1] {
		twoHosts = "--listen and --metrics" + twice
	}
	for _, c := range []struct{ args, want string }{
		{args: "--listen=:7946 --allow-plaintext --advertise=127.0.0.1:7946 --api=:8000 --metrics=:9946", want: well},
		{args: "--listen=" + hosts[0] + ":7946 --metrics=" + hosts[1] + ":7946", want: twoHosts},
		{args: "--listen=127.0.0.1:0 --metrics=127.0.0.1:0", want: well},
		{args: "--store=" + dir + "/store --keep=config:", want: well},
		{args: "--store=" + dir + "/store", want: well},
		{args: "--api=0.0.0.0:8000 --allow-plaintext", want: warned},
		{args: "--api=0.0.0.0:8000 --allow-plaintext-api", want: warned},
		{args: "--proxy-api=0.0.0.0:8100 --rate-limits=api=1/1s --allow-plaintext-api", want: warned},
		{args: "--listen=:7946 --allow-plaintext-api", want: "anyone who can connect to --listen"},
		{args: "--api=web.test:8000", want: "anyone who can connect to --api web.test:8000"},
		{args: "--api=0.0.0.0:8000 --allow-plaintext-api --log-level=error", want: warned},
		{args: "--metrics=127.0.0.1:7946", want: "--listen and --metrics" + twice},
		{args: "--metrics=:7946", want: "--listen and --metrics" + twice},
		{args: "--listen=:8000 --api=:8000", want: "--listen and --api" + twice},
	} {
		out, err := gossipd(t, "unix:"+dir+"/api", "", append(strings.Fields("run --check --cluster=demo --name=a"), strings.Fields(c.args)...)...)
		if text := out + errorText(err); !strings.HasPrefix(text, c.want) {
			t.Errorf("gossipd run --check %s: %q, want %q", c.args, text, c.want)
		}
	}
}

// TestCheckCertificate checks that --check predicts whether other nodes would accept a certificate for node.test,
// given this node's address and name.
func TestCheckCertificate(t *testing.T) {
	dir, other := testenv.SocketDir(t), t.TempDir()
	certify(t, dir, "node.test")
	certify(t, other, "node.test")
	for _, c := range []struct{ args, ca, want string }{
		{args: "--advertise=node.test:7946", ca: dir},
		{args: "--tls-server-name=node.test", ca: dir},
		{args: "--advertise=db.test:7946", ca: dir, want: "x509: certificate is valid for node.test, not db.test: check the certificate"},
		{args: "--advertise=node.test:7946", ca: other, want: "x509: certificate signed by unknown authority"},
		{args: "--tls-names=*st --name=test --advertise=node.test:7946", ca: dir},
		{args: "--tls-names=db --name=test --advertise=node.test:7946", ca: dir, want: `node.pem is valid for ["test"], and --tls-names admits ["db"]`},
		{args: "--tls-names=* --advertise=node.test:7946", ca: dir, want: `other nodes would reject "a"`},
	} {
		_, err := gossipd(t, "unix:"+dir+"/api", "", append([]string{"run", "--check", "--cluster=demo", "--name=a",
			"--tls-ca=" + c.ca + "/ca.pem", "--tls-cert=" + dir + "/node.pem", "--tls-key=" + dir + "/node.key"}, strings.Fields(c.args)...)...)
		if text := errorText(err); !strings.Contains(text, c.want) || (err == nil) != (c.want == "") {
			t.Errorf("%s with the CA in %s: error %q, want %q", c.args, c.ca, text, c.want)
		}
	}
}

// TestWrongCertificateIsLogged checks that a node logs a warning if its certificate is for another host.
func TestWrongCertificateIsLogged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	certify(t, dir, "node.test")
	for warns, flags := range map[bool][]string{true: nil, false: {"--tls-server-name=node.test"}} {
		p := newProcess(t, "a", append(flags, "--cluster=test", "--name=a", "--listen=127.0.0.1:0",
			"--tls-ca="+dir+"/ca.pem", "--tls-cert="+dir+"/node.pem", "--tls-key="+dir+"/node.key")...)
		p.start()
		p.want("ready", "check", "--wait=1m")
		p.stop(syscall.SIGTERM)
		if log := p.logs.text.String(); strings.Contains(log, "other nodes would reject this node") != warns {
			t.Errorf("with %q, the log is %s, want a warning: %t", flags, log, warns)
		}
	}
}

// TestLookupErrorNamesDNSServer checks that a failed seed lookup names the server given by --dns-server.
func TestLookupErrorNamesDNSServer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	server := dnsServer(t, nil)
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--seeds=srv=_gossip._tcp.nix.test", "--dns-server="+server)
	p.start()
	want := "on " + server + ": no such host"
	if out, _ := p.run("check", "--wait=1s"); !strings.Contains(out, want) {
		t.Errorf("check prints %q, want %q", out, want)
	}
}
