//go:build clients && unix

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// interpreter is a Python program that runs each line of its input, and prints its value or its exception on one line.
const interpreter = `
import itertools, sys, time
sys.path.insert(0, "clients")
import gossipd

def until(check):
    while not check():
        time.sleep(0.05)
    return True

def changes_before(changes, user):
    return list(itertools.takewhile(lambda change: change.user != user, changes))

for line in sys.stdin:
    try:
        try:
            code = compile(line, "test", "eval")
        except SyntaxError:
            code = compile(line, "test", "exec")
        print(ascii(eval(code)), flush=True)
    except Exception as err:
        print(type(err).__name__, ascii(str(err)), flush=True)
`

// startPython starts Python with the module gossipd, and a client for each daemon in a variable with the daemon's name. It
// returns a function that runs a line of code, and fails the test unless the result starts with want. The result of a
// statement is None.
func startPython(t *testing.T, daemons ...*process) (py func(code, want string), _ *os.Process) {
	return startInterpreter(t, clientOf(t, daemons[0], "python3", "-B", "-c", interpreter), daemons...)
}

// startInterpreter is like [startPython], for a command that runs [interpreter].
func startInterpreter(t *testing.T, cmd *exec.Cmd, daemons ...*process) (py func(code, want string), _ *os.Process) {
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	read, _ := readLines(t, cmd)
	py = func(code, want string) {
		t.Helper()
		io.WriteString(in, code+"\n") // if Python has exited, the read fails
		if got := read(""); !strings.HasPrefix(got, want) {
			t.Fatalf("%s gives %.500s, want %s", code, got, want)
		}
	}
	for _, p := range daemons {
		py(fmt.Sprintf("%s = gossipd.Client(%q, timeout=60)", p.name, strings.TrimPrefix(p.api, "--api=")), "None")
		py(p.name+".wait_until_safe()", "None")
	}
	return py, cmd.Process
}

// startPair starts a cluster of the daemons a and b. The API of a is a Unix socket, and that of b is a TCP port.
func startPair(t *testing.T, args ...string) (a, b *process) {
	addrs := freeAddrs(t)
	args = append(args, "--cluster=python", "--strict", "--seeds="+addrs[0]+","+addrs[1])
	a = newProcess(t, "a", append(args, "--name=a", "--listen="+addrs[0])...)
	b = newProcess(t, "b", append(args, "--name=b", "--listen="+addrs[1])...)
	b.api = "--api=" + addrs[2]
	b.args[len(b.args)-1] = b.api
	a.start()
	b.start()
	return a, b
}

func TestClientsPythonKeysAndLimits(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, "--rate-limits=api=10/10h")
	py, _ := startPython(t, a, b)
	py(`[i for i in range(100) if b.get("k&=é", revision=a.put("k&=é", f"é{i}")) != f"é{i}"]`, "[]")
	py(`a.get("k&=é", revision=b.delete("k&=é")), a.get("none", revision=b.delete("none"))`, "(None, None)")
	py(`b.get_bytes("raw", revision=a.put("raw", b"\xff", ttl=3600)), b.get("e", revision=a.put("e", ""))`, `(b'\xff', '')`)
	a.want("expires", "get", "raw", "--json")
	py(`a.get("k", revision="nonsense")`, "Error 'invalid revision")
	py(`a.get("k", revision="")`, "TooOld 'the revision is empty: pass None")
	py(`a.put("k", None)`, "TypeError")
	for _, address := range []string{"127.0.0.1:port", "127.0.0.1:70000", "127.0.0.1", "http://127.0.0.1:1", "unix:", "a b:1"} {
		py(fmt.Sprintf("gossipd.Client(%q)", address), "ValueError")
	}
	py(`a.put("k", "v", replicas=5)`, "Unavailable")
	py(`import concurrent.futures as f`, "None")
	py(`all(f.ThreadPoolExecutor(8).map(lambda k: b.get(k, revision=a.put(k, k)) == k, map(str, range(200))))`, "True")

	py(`a.allow("api", "ann&cost=0").remaining`, "9")
	py(`until(lambda: a.allow("api", "ann").limit and b.allow("api", "ann", cost=0).remaining == 0)`, "True")
	py(`(d := b.allow("api", "ann")).allowed, bool(d), d.limit, d.retry_after > 0, "Retry-After" in d.headers`,
		"(False, False, 10, True, True)")
	py(`a.allow("typo", "ann")`, "Error")

	// The client's idle connections are now closed. A decision is not repeated, so it must not use one of them.
	b.stop(os.Kill)
	b.start()
	b.want("ready", "check", "--safe", "--wait=1m")
	py(`b.allow("api", "bob").allowed`, "True")

	b.stop(syscall.SIGTERM)
	py(`b.allow("api", "bob")`, "Unavailable")
	py(`gossipd.Client(b.api, timeout=0.2).get("k")`, "Unavailable")
	py(`read = f.ThreadPoolExecutor().submit(b.get, "k", revision=a.put("k", "during the restart"))`, "None")
	b.start()
	py(`read.result()`, "'during the restart'")
}

// TestClientsPythonBrokenPipe closes an idle connection after the client has found it open.
func TestClientsPythonBrokenPipe(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, "--rate-limits=api=10/10h")
	py, _ := startPython(t, a)
	py(`gossipd._Connection.is_open = lambda _: True`, "None")
	a.stop(os.Kill)
	a.start()
	a.want("ready", "check", "--safe", "--wait=1m")
	py(`a.allow("api", "ann", timeout=60).remaining`, "9")
	a.stop(os.Kill)
	py(`a.allow("api", "ann")`, "Unavailable")
}

func TestClientsPythonPresence(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, "--restart-delay=10s", "--max-batch=64KiB", "--max-value=8KiB")
	gateway, gatewayProcess := startPython(t, a)
	follower, _ := startPython(t, a, b)
	gateway(`s = a.session(); [s.enter("lobby", f"user {i}", "é") for i in range(3000)]`, "None")
	gateway(`s.enter("lobby", "user 0", "second tab"); s.leave("lobby", "user 0"); s.leave("lobby", "nobody")`, "None")
	gateway(`s.enter("lobby", "\ud800")`, "UnicodeEncodeError")
	gateway(`s.enter("lobby", 7)`, "TypeError")
	gateway(`[s.enter("lobby", name) for name in ("", "x" * 2000, "x" * 100_000)] and None`, "None")
	gateway(`sorted(len(user) for _, user in s.flush())`, "[0, 2000, 100000]")
	gateway(`s.update("lobby", "user 1", "x" * 10_000) or ("lobby", "user 1") in s.flush()`, "True")
	gateway(`s.leave("lobby", "x" * 100_000) or len(s.flush())`, "3")
	follower(`until(lambda: b.rooms() == {"lobby": 3000}), b.room("lobby")["user 0"]`, "(True, 'second tab')")
	follower(`feeds = [a.follow("lobby"), b.follow()]`, "None")
	follower(`[{next(feed).event for _ in range(3000)} for feed in feeds]`, "[{'joined'}, {'joined'}]")

	// Both followers must report only the user who has really left, although one has lost its daemon too.
	for i, signal := range []os.Signal{syscall.SIGTERM, os.Kill} {
		a.stop(signal)
		gateway(fmt.Sprintf(`s.leave("lobby", "user %d")`, 10+i), "None")
		a.start()
		gateway(`s.flush() and None`, "None")
		follower(`[next(feed)[::2] for feed in feeds]`, fmt.Sprintf("[('left', 'user %d'), ('left', 'user %[1]d')]", 10+i))
		gateway(fmt.Sprintf(`s.enter("lobby", "end %d")`, i), "None")
		follower(fmt.Sprintf(`[changes_before(feed, "end %d") for feed in feeds]`, i), "[[], []]")
	}
	follower(`len(b.room("lobby")), b.room("lobby")["user 1"]`, `(3000, '\xe9')`)

	gatewayProcess.Kill()
	follower(`{next(feeds[1]).event for _ in range(3000)}, b.rooms()`, "({'left'}, {})")
}

func TestClientsPythonAtUserLimit(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, "--max-users=1")
	py, _ := startPython(t, a)
	py(`s = a.session(); s.enter("lobby", "ann"); s.flush(); s.enter("lobby", "bob")`, "None")
	py(`"--max-users" in s.flush()["lobby", "bob"]`, "True")
	py(`s.leave("lobby", "ann") or until(lambda: a.room("lobby") == {"bob": ""})`, "True")
	py(`s.close() or until(lambda: a.rooms() == {}), [t.is_alive() for t in s._threads]`, "(True, [False, False])")
	py(`s.enter("lobby", "cy")`, "Error 'the session is closed")
}

// TestClientsPythonRestartAtUserLimit checks that the users who are waiting for room do not take the places of those who
// were present before a restart.
func TestClientsPythonRestartAtUserLimit(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, "--max-users=20")
	py, _ := startPython(t, a)
	py(`s = a.session(); [s.enter("lobby", f"present {i}") for i in range(20)]; s.flush()`, "None")
	py(`[s.enter("lobby", f"refused {i}") for i in range(200)] and len(s.flush())`, "200")

	a.stop(os.Kill)
	py(`[s.enter("lobby", f"new {i}") for i in range(200)] and None`, "None")
	a.start()
	py(`len(s.flush()), sum(user.startswith("present") for user in a.room("lobby"))`, "(400, 20)")
}

// TestClientsPythonFork checks that a worker process neither ends its parent's session nor keeps it open.
func TestClientsPythonFork(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t)
	gateway, gatewayProcess := startPython(t, a)
	observer, _ := startPython(t, a)
	gateway(`import os, warnings; warnings.simplefilter("ignore")`, "None") // Python warns about a fork with threads
	gateway(`s = a.session(); s.enter("lobby", "ann"); s.flush(); first = s._id`, "None")
	gateway(`os.waitpid(os.fork() or s.close() or os._exit(0), 0)[1]`, "0")
	gateway(`s.enter("lobby", "bob") or s.flush(), s._id == first`, "({}, True)")

	// The worker outlives its parent, until the daemon closes the worker's own stream.
	gateway(`def work(): os.closerange(0, 3); list(gossipd._Connection(a.api)._open("GET", "/v1/watch?prefix=x", None, None))`, "None")
	gateway(`os.fork() > 0 or work() or os._exit(0)`, "True")
	observer(`until(lambda: a.rooms() == {"lobby": 2})`, "True")
	gatewayProcess.Kill()
	observer(`until(lambda: a.rooms() == {})`, "True")
}
