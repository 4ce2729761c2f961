//go:build clients && nginx

package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
)

// TestWatchesBehindNginx runs the clients behind nginx with its default settings. Each
// must see a change after the watch has been idle for longer than the timeout of nginx, and print nothing in between,
// not even an error. "make servers ONLY=proxies" sets up the environment.
func TestWatchesBehindNginx(t *testing.T) {
	p, proxy := startBehindNginx(t)
	p.want("", "put", "config:first", "1")

	type client struct {
		cmd          *exec.Cmd
		start, after string // prefixes of the last line before the pause and of the first line after it
	}
	var clients []client
	add := func(start, after, name string, args ...string) {
		// The shell merges errors into the output.
		clients = append(clients, client{clientOf(t, proxy, "sh", append([]string{"-c", `exec "$@" 2>&1`, "sh", name}, args...)...), start, after})
	}
	binary := os.Getenv("GOSSIPD_TEST_BINARY")
	add("added config:first", "updated config:first = 2", binary, "watch", "config:")
	add(`{"event":"added"`, `{"event":"updated"`, binary, "watch", "--json", "config:")
	add("joined a", "joined b", binary, "members", "--watch")
	add("added", "updated", binary, "watch", "config:", "--exec", "echo $GOSSIPD_EVENT")
	add("added config:first 1", "updated config:first 2", "clients/client.sh", "watch", "config:")
	add(`config: {"config:first": "1"}`, `config: {"config:first": "2"}`, "python3", "-c",
		"import sys; sys.dont_write_bytecode = True; sys.path.insert(0, 'clients'); import service; service.show('config:')")
	var outputs []func(string) string
	for _, c := range clients {
		lines, _ := readLines(t, c.cmd)
		lines(c.start)
		outputs = append(outputs, lines)
	}

	time.Sleep(65 * time.Second) // nginx runs in real time, and its proxy_read_timeout is 60 seconds
	p.want("", "put", "config:first", "2")
	members, _ := p.run("members")
	seed := strings.Fields(members)[5] // the address in the row of a
	newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+hosts[2]+":0", "--seeds="+seed).start()
	for i, c := range clients {
		if got := outputs[i](""); !strings.HasPrefix(got, c.after) {
			t.Errorf("after the pause, %q prints %q, want %q", c.cmd.Args[4:], got, c.after)
		}
	}
}

// TestPositionsBehindNginx resumes watches from positions that exceed the limits of nginx on a URL.
func TestPositionsBehindNginx(t *testing.T) {
	p, proxy := startBehindNginx(t)
	for _, senders := range []int{1, 200, 2000, events.MaxSenders} {
		resumeFromLongPosition(t, p, proxy, senders)
	}
}

// startBehindNginx starts a node, and nginx with its default settings in front of its control API. The commands
// of proxy go through nginx.
func startBehindNginx(t *testing.T) (p, proxy *process) {
	port := sharedPort(t)
	p = newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.api = "--api=" + hosts[0] + ":" + port
	p.args[len(p.args)-1] = p.api
	p.start()

	dir, proxy := t.TempDir(), &process{t: t, api: "--api=" + hosts[1] + ":" + port}
	conf := write(t, dir, "nginx.conf", fmt.Sprintf(`daemon off; master_process off; pid pid; events {}
		http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
		server { listen %s:%s; location / { proxy_pass http://%s:%[2]s; } } }`, hosts[1], port, hosts[0]))
	readLines(t, clientOf(t, proxy, os.Getenv("GRAPEVINE_NGINX"), "-e", "stderr", "-p", dir, "-c", conf))
	proxy.want("ready", "check", "--wait=30s")
	return p, proxy
}
