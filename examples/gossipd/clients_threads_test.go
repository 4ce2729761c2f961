//go:build clients && unix

package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// These tests use the Python client where threads are green, disabled or failing. The check "gossipd_clients" in
// "make servers ONLY=gossipd_clients" installs what they need.

var (
	greenPython = flag.String("green-python", "", "Python `interpreter` that has eventlet and gevent")
	uwsgiBinary = flag.String("uwsgi", "", "`executable` of uWSGI with the plugins for Python and gevent")
)

func TestClientsPythonThreadFails(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t)
	py, _ := startPython(t, a)
	py(`import threading; threading.excepthook = lambda _: None`, "None")
	py(`s = a.session(); s._deliver = lambda *_: 1 / 0; s.enter("lobby", "ann")`, "None")
	py(`until(lambda: not s._threads[1].is_alive())`, "True")
	for _, call := range []string{`enter("lobby", "bob")`, `flush()`} {
		py("s."+call, `Error "the session is closed, because its thread has failed with ZeroDivisionError`)
	}

	// Starting a thread twice raises the same exception as running out of threads.
	py(`start = threading.Thread.start; threading.Thread.start = lambda thread: start(thread) or start(thread)`, "None")
	py(`a.session()`, "RuntimeError")
	py(`until(lambda: threading.active_count() == 1)`, "True")
}

// greenHelpers follows the import of eventlet or gevent as green.
const greenHelpers = `
import os, signal

def eventually(check):
    while not check():
        green.sleep(0.01)
    return True

def beside(wait, other):
    """Calls wait, and returns whether another green thread could call other in the meantime."""
    calls = []
    green.spawn_later(0.05, lambda: calls.append(1) or other())
    try:
        wait()
    except gossipd.Error:
        pass
    return bool(calls)

def descriptors():
    return len(os.listdir("/dev/fd"))
`

func TestGreenThreads(t *testing.T) {
	if *greenPython == "" {
		t.Skip("requires -green-python")
	}
	imports := map[string]string{
		"eventlet": "import eventlet as green; green.spawn_later = green.spawn_after; green.monkey_patch(%s)",
		"gevent":   "import gevent as green, gevent.monkey; green.monkey.patch_all(%s)",
	}
	for _, c := range []struct {
		library, patch string
		nativeThreads  bool
		nativeSockets  bool
	}{
		{library: "eventlet"},
		{library: "eventlet", patch: "socket=True,select=True,time=True", nativeThreads: true},
		{library: "eventlet", patch: "socket=True", nativeThreads: true},
		{library: "eventlet", patch: "time=False"},
		{library: "eventlet", patch: "thread=True", nativeSockets: true},
		{library: "gevent"},
		{library: "gevent", patch: "thread=False", nativeThreads: true},
		{library: "gevent", patch: "thread=False,time=False,queue=False", nativeThreads: true},
		{library: "gevent", patch: "time=False,queue=False"},
		{library: "gevent", patch: "socket=False", nativeSockets: true},
	} {
		t.Run(c.library+"("+c.patch+")", func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t)
			gateway, _ := startPython(t, a)
			gateway(`s = a.session(); s.enter("lobby", "ann")`, "None")
			program := fmt.Sprintf(imports[c.library], c.patch) + greenHelpers + interpreter
			py, _ := startInterpreter(t, clientOf(t, a, *greenPython, "-B", "-Wignore", "-c", program), a, b)
			follow := func() {
				t.Helper()
				py(`[beside(lambda: list(feed), feed.close) for feed in (a.follow(), b.follow())]`, "[True, True]")
				py(`[next(c.follow("quiet", idle=0.05)) for c in (a, b)]`, "[None, None]")
			}
			follow()
			py(`before = descriptors()`, "None")
			py(`{next(c.follow("lobby")).user for c in (a, b) * 10}`, "{'ann'}")
			py(`eventually(lambda: descriptors() <= before)`, "True")
			if c.nativeSockets {
				py(`a.session()`, `Error "a session's threads cannot run, because `+c.library+" has patched threads but not sockets")
				return
			}

			for _, name := range []string{"b", "a"} {
				py(`c = `+name+`; s = c.session(); [s.enter(c.api, str(i)) for i in range(200)]`, "None")
				py(`s.flush(), len(list(itertools.islice(c.follow(c.api), 200))), len(c.room(c.api))`, "({}, 200, 200)")
			}
			if c.nativeThreads { // the handler runs in the event loop, which must not sleep
				py(`other = a.session(); results = []`, "None")
				py(`def stop(*_): other.enter("lobby", "cy"); results.extend([other.flush(), other.close()])`, "None")
				py(`signal.signal(signal.SIGALRM, stop); signal.setitimer(signal.ITIMER_REAL, 0.05)`, "None")
				py(`eventually(lambda: results) and results`, "[{}, None]")
			}

			a.stop(os.Kill)
			follow()
			py(`s.enter("late", "bob"); other = a.session(); moved = gossipd.Client(a.api, 60)`, "None")
			py(`beside(other.flush, other.close)`, "True")
			py(`beside(moved.rooms, lambda: setattr(moved, "api", b.api))`, "True")
			a.start()
			py(`next(a.follow("late")).user, s.close()`, "('bob', None)")
		})
	}
}

func TestUWSGI(t *testing.T) {
	if *uwsgiBinary == "" {
		t.Skip("requires -uwsgi")
	}
	t.Parallel()
	out, err := exec.Command(*uwsgiBinary, "--version").Output()
	if err != nil {
		t.Fatal(err)
	}
	const entered = "entered"
	byDefault := entered
	var patch int
	if _, err := fmt.Sscanf(string(out), "2.0.%d", &patch); err == nil && patch < 27 {
		byDefault = "start uWSGI with --enable-threads"
	}
	a, _ := startPair(t)
	a.want("ready", "check", "--safe", "--wait=1m")

	for _, c := range []struct {
		name, flags, want string
		isScript          bool
	}{
		{name: "default", want: byDefault},
		{name: "master", flags: "--master --processes=2", want: byDefault},
		{name: "async", flags: "--async=4 --loop=async", want: byDefault},
		{name: "enable-threads", flags: "--master --enable-threads", want: entered},
		{name: "threads", flags: "--threads=2", want: entered},
		{name: "autoreload", flags: "--master --py-autoreload=60", want: entered},
		{name: "gevent", flags: "--gevent=4", want: entered},
		{name: "patched gevent", flags: "--gevent=4 --gevent-early-monkey-patch", want: entered},
		{name: "no event loop", flags: "--enable-threads --gevent-early-monkey-patch", want: "use gevent with --gevent"},
		{name: "mule", flags: "--master --mule=testdata/worker.py", want: entered, isScript: true},
		{name: "script", flags: "--pyrun=testdata/worker.py", want: entered, isScript: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			address := freeAddrs(t)[0]
			cmd := clientOf(t, a, "sh", "-c", `exec "$0" "$@" 2>&1`, // uWSGI redirects Python's output to standard error
				*uwsgiBinary, "--plugin=gevent_python3", "--http-socket="+address, "--wsgi-file=testdata/worker.py")
			cmd.Args = append(cmd.Args, strings.Fields(c.flags)...)
			cmd.Env = append(cmd.Env, "PYTHONPATH=clients", "PYTHONDONTWRITEBYTECODE=1", "ROOM="+c.name)
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // also the workers
			read, _ := readLines(t, cmd)
			if c.isScript {
				read(c.want)
			} else {
				read("started")
				if got := get(t, "http://"+address+"/follow"); got != "bob" {
					t.Errorf("within one request, a session and a follower yield %q, want bob", got)
				}
				got := entered
				for i := 0; i < 3 && got == entered; i++ { // one of two workers gets a second request
					got = get(t, "http://"+address+"/enter")
				}
				if !strings.Contains(got, c.want) {
					t.Fatalf("a session says %q, want %q", got, c.want)
				}
			}
			if c.want != entered {
				read("a session works only within one request")
			} else {
				observer, _ := startPython(t, a)
				observer(fmt.Sprintf(`next(a.follow(%q)).user`, c.name), "'ann'")
			}
		})
	}
}
