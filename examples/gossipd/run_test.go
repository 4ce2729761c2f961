package main

import (
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestRunErrors starts nodes with invalid settings and checks that each error includes a remedy.
func TestRunErrors(t *testing.T) {
	used, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer used.Close()
	file := write(t, t.TempDir(), "file", "")
	_, noGroup := user.LookupGroup("nix!") // the text depends on the operating system
	for _, c := range []struct {
		args string
		want []string
	}{
		{"", []string{"--cluster is required: choose a name and use it on all nodes"}},
		{"--cluster=demo --keep=a: --advertise=b --log-format=xml", []string{ // several errors are reported together
			"--advertise: ", "use HOST:PORT", "--keep requires --store", `invalid --log-format "xml": use text or json`,
		}},
		{"--cluster=demo --seeds=a:1;b:1", []string{`"a:1;b:1": this is a list: write each address as a separate seed: check --seeds, and separate multiple seeds with commas`}},
		{"--cluster=demo --dns-server=ns.example", []string{"not an ip:port", `see "gossipd run --help"`}},
		{"--cluster=demo --tls-names=a", []string{"--tls-names requires TLS"}},
		{"--cluster=demo --tls-server-name=a", []string{"--tls-server-name requires TLS"}},
		{"--cluster=demo --keep-id --tls-names=a", []string{"--keep-id requires --store", "--tls-names derives the node ID from the name"}},
		{"--cluster=demo --tls-cert=a.pem", []string{"TLS needs three files"}},
		{"--cluster=demo --store=" + file, []string{file, "--store must be a directory"}},
		{"--cluster=demo --store=" + file + "/a/b", []string{file, "--store must be a directory"}},
		{"--cluster=demo --listen=" + used.Addr().String(), []string{"choose another --listen address, or stop the program that is using this one"}},
		{"--cluster=demo --listen=7946", []string{"missing port in address: check --listen: use HOST:PORT or :PORT"}},
		{"--cluster=demo --listen=127.0.0.1:0 --metrics=" + used.Addr().String(), []string{"choose another --metrics address, or stop the program"}},
		{"--cluster=demo --listen=127.0.0.1:0 --api-group=nix!", []string{errorText(noGroup) + ": create the group, or check --api-group"}},
		{"--cluster=demo --listen=127.0.0.1:0 --api=0.0.0.0:0", []string{"--api 0.0.0.0:0 could read and write all keys", "add --allow-plaintext-api"}},
		{"--cluster=demo --listen=127.0.0.1:0 --rate-limits=api=1/1s --proxy-api=0.0.0.0:0",
			[]string{"--proxy-api 0.0.0.0:0 could read and use up", "add --allow-plaintext-api"}},
		{"--cluster=demo --max-keys=1e6", []string{"flag: not an integer: see"}},
		{"--cluster=demo --zone=a\x1b", []string{`--zone "a\x1b" contains a non-printable character`}},
		{"--cluster=demo --max-dial-only-peers=-1", []string{"negative --max-dial-only-peers"}},
		{"--cluster=demo --config=nix.yaml", []string{"nix.yaml", "check --config"}},
		{"demo", []string{`unexpected argument "demo"`}},
	} {
		for _, run := range []string{"run", "run --check"} {
			if run != "run" && strings.Contains(c.want[0], "or stop the program") {
				continue // --check does not detect an address that is in use
			}
			args := append(strings.Fields(run), strings.Fields(c.args)...)
			_, err := gossipd(t, "unix:"+filepath.Join(testenv.SocketDir(t), "api"), "", args...)
			for _, want := range c.want {
				if text := errorText(err); !strings.Contains(text, want) {
					t.Errorf("gossipd %s %s: error %q, want %q in it", run, c.args, text, want)
				}
			}
		}
	}
}

// TestExitStatus checks that a failed start exits with status 78 only if retrying cannot help.
func TestExitStatus(t *testing.T) {
	t.Parallel()
	used, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer used.Close()
	dir := testenv.SocketDir(t)
	certify(t, dir, "node.test")
	const wrongSetting, other = 78, 1
	for _, c := range []struct {
		args string
		want int
	}{
		{"run", wrongSetting},
		{"run --clutser=demo", wrongSetting},
		{"run --config=" + write(t, dir, "gossipd.yaml", "clutser: demo"), wrongSetting},
		{"run --cluster=demo --seeds=nonsense", wrongSetting},
		{"run --cluster=demo --tls-cert=a.pem", wrongSetting},
		{"run --cluster=demo --listen=7946", wrongSetting},
		{"run --cluster=demo --listen=127.0.0.1:nix", wrongSetting},
		{"run --cluster=demo --trusted-origins=ops.example", wrongSetting},
		{"run --cluster=demo --listen=" + used.Addr().String(), other},
		{"run --cluster=demo --tls-ca=" + dir + "/ca.pem --tls-cert=late.pem --tls-key=late.key", other}, // the files may appear later
		{"run --cluster=demo --tls-ca=late/ca.pem --tls-cert=late/a.pem --tls-key=late/a.key", other},
		{"run --cluster=demo --shared-keys=late/shared.key", other},
		{"run --cluster=demo --store=late/store", other}, // its disk may be mounted late
		{"run --cluster=demo --api-group=late!", other},  // a directory service may provide the group later
		{"run --cluster=demo --store=" + dir + "/ca.pem", wrongSetting},
		{"run --cluster=demo --shared-keys=" + dir + "/ca.pem", wrongSetting},
		{"list --clutser=demo", other},
	} {
		cmd := command(t, append(strings.Fields(c.args), "--api=unix:"+filepath.Join(dir, "api"))...)
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != c.want {
			t.Errorf("gossipd %s: exit status %d, want %d: %s", c.args, cmd.ProcessState.ExitCode(), c.want, out)
		}
	}
}

// TestConcurrentStart starts two processes concurrently with the same store or address. One must run, and the other
// must report the conflict.
func TestConcurrentStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ same, want string }{
		{"--store=", "give this node its own --store directory"},
		{"--api=", "choose another --api"},
		{"--listen=", "choose another --listen"},
	} {
		dir := testenv.SocketDir(t)
		value := map[string]string{
			"--store=": filepath.Join(dir, "store"), "--api=": "unix:" + dir + "/api", "--listen=": hosts[0] + ":" + freePort(t),
		}[c.same]
		if c.same == "--api=" {
			abandon(t, dir+"/api")
		}
		ended := make(chan *process, 2)
		var both []*process
		for range 2 {
			p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
			if c.same == "--api=" {
				p.api = c.same + value
			}
			p.cmd = command(t, append(p.args, c.same+value)...)
			p.cmd.Stderr = &p.logs
			both = append(both, p)
		}
		for _, p := range both {
			go func() {
				p.cmd.Run()
				ended <- p
			}()
		}
		loser := <-ended
		if code, out := loser.cmd.ProcessState.ExitCode(), loser.logs.text.String(); code != 1 || !strings.Contains(out, c.want) {
			t.Errorf("with the same %s, the first to end has exit status %d and writes %q, want 1 and %q", c.same, code, out, c.want)
		}
		winner := both[1-slices.Index(both, loser)]
		winner.run("check", "--wait=1m")
		winner.run("leave")
		<-ended
		if !winner.cmd.ProcessState.Success() {
			t.Errorf("with the same %s, the other one ends with %v, want exit status 0", c.same, winner.cmd.ProcessState)
		}
	}
}

// TestInvalidFlags passes several invalid flags. Both "run" and "run --check" must report all of them.
func TestInvalidFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []string{"run", "run --check"} {
		args := c + " --max-keys a --max-value b --log-level=loud --keep-id=maybe --dns-server ns.example --listen 7946"
		out, err := command(t, append(strings.Fields(args), "--api=unix:"+testenv.SocketDir(t)+"/api")...).CombinedOutput()
		if err == nil {
			t.Errorf("gossipd %s = nil, want an error", args)
		}
		for _, want := range []string{`"--max-keys" flag: not an integer`, `"--max-value" flag: invalid size "b"`,
			`"--log-level" flag: `, `"--keep-id" flag: must be true or false`, `"--dns-server" flag: `, "--cluster is required"} {
			if strings.Count(string(out), want) != 1 {
				t.Errorf("gossipd %s prints %s, want %q in it once", args, out, want)
			}
		}
	}
}

// TestSocketDeleted deletes the directory that holds the control API's socket, as systemd does when a user logs
// out. The node must recreate the socket once the directory exists again, and remove it on exit.
func TestSocketDeleted(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
	p.start()
	p.want("ready", "check", "--wait=1m")
	file := strings.TrimPrefix(p.api, "--api=unix:")
	for range 2 {
		if err := os.RemoveAll(filepath.Dir(file)); err != nil {
			t.Fatal(err)
		}
		if out, code := p.run("check"); code != 1 {
			t.Errorf("check without the socket: exit status %d, %q, want 1", code, out)
		}
		if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		p.want("ready", "check", "--wait=1m")
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" { // which has no such modes
		t.Errorf("the new socket is %v, %v, want mode 600", info, err)
	}
	if code := p.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("exit status after SIGTERM is %d, want 0", code)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the socket still exists after the node has stopped")
	}
}

// TestChosenAddressIsLogged checks that a node logs the address it chose to advertise only if it listens on all
// interfaces.
func TestChosenAddressIsLogged(t *testing.T) {
	t.Parallel()
	for listen, want := range map[string]bool{":0": true, "127.0.0.1:0": false} {
		dir := t.TempDir()
		p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+listen, "--allow-plaintext", "--store="+dir)
		p.start()
		p.want("ready", "check", "--wait=1m")
		p.stop(syscall.SIGTERM)
		if log := p.logs.text.String(); strings.Contains(log, "set --advertise to override") != want {
			t.Errorf("with --listen=%s, the log is %s, want the choice: %t", listen, log, want)
		}
		if _, err := os.Stat(dir + "/chosen-address"); err == nil && !want {
			t.Errorf("with --listen=%s, the node saved a chosen address", listen)
		}
	}
}
