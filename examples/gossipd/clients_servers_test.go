//go:build clients && unix

package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// These tests use the Python client as servers do: with forks, threads and asyncio.

func TestClientsPythonForkedObjects(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t)
	py, _ := startPython(t, a)
	py(`import os, threading, warnings; warnings.simplefilter("ignore")`, "None") // Python warns about a fork with threads
	py(`s = a.session(); s.enter("lobby", "ann"); s.flush(); feed = a.follow(); next(feed)`, "None")
	py(`holder = threading.Thread(target=s._changed.acquire); holder.start(); holder.join()`, "None")

	// The child takes over the input until it exits.
	py(`os.fork() and os.wait()[1] == 0`, "0")
	for _, call := range []string{`enter("lobby", "bob")`, `update("lobby", "bob", "")`, `leave("lobby", "ann")`, `flush()`} {
		py("s."+call, "Error 'this session was created in process")
	}
	py(`s.close(); s = a.session(); s.enter("lobby", "bob")`, "None")
	py(`next(feed)[::2]`, "('joined', 'bob')")
	py(`feed.close() or os._exit(0)`, "True")
	py(`next(feed)[::2]`, "('joined', 'bob')")
}

func TestClientsPythonStopFollowing(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t)
	py, _ := startPython(t, a)
	const noThreads = `until(lambda: threading.active_count() == 1)`
	py(`import asyncio, threading`, "None")
	py(`async def cancel(feed): task = asyncio.create_task(asyncio.to_thread(next, feed, None)); `+
		`await asyncio.sleep(0.3); task.cancel(); feed.close()`, "None")
	for _, idle := range []string{"0", "-1", `float("nan")`, `float("inf")`} {
		py(`a.follow(idle=`+idle+`)`, "ValueError")
	}

	// A follower with unread changes outlives the client's close, and ends with its own.
	py(`s = a.session(); [s.enter("busy", str(i)) for i in range(500)]; s.flush(); feed = a.follow("busy"); next(feed)`, "None")
	py(`a.close() or len([next(feed) for _ in range(100)]), feed.close() or list(feed), s.close()`, "(100, [], None)")

	for _, disrupt := range []func(){func() {}, func() { a.suspend() }, func() { a.stop(os.Kill) }} {
		disrupt()
		py(`feed = a.follow("quiet"); asyncio.run(cancel(feed))`, "None")
		py(`list(itertools.islice(a.follow("quiet", idle=0.05), 3))`, "[None, None, None]") // dropped without close
		py(noThreads, "True")
	}
}

func TestClientsPythonSettled(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, "--restart-delay=3s")
	py, _ := startPython(t, a)
	py(`s = a.session(); s.enter("lobby", "ann"); feed = a.follow(idle=0.05)`, "None")
	py(`feed.settled, next(filter(None, feed)).user, any(feed.settled for _ in feed)`, "(False, 'ann', True)")
	py(`tuple(a.list_room("lobby")), tuple(a.list_rooms())`, "(({'ann': ''}, True), ({'lobby': 1}, True))")

	a.stop(os.Kill)
	py(`any(not feed.settled for _ in feed)`, "True")
	a.args = append(a.args, "--restart-delay=1h")
	a.start()
	py(`a.list_room("lobby").settled, a.list_rooms().settled, next(feed), feed.settled`, "(False, False, None, False)")
	a.want("not settled", "room", "lobby")
}

func TestGunicorn(t *testing.T) {
	if _, err := exec.LookPath("gunicorn"); err != nil {
		t.Skip("requires gunicorn")
	}
	t.Parallel()
	a, _ := startPair(t)
	address := freeAddrs(t)[0]
	cmd := clientOf(t, a, "gunicorn", "--preload", "--threads=2", "--bind="+address, "--config=python:gateway", "gateway:app")
	cmd.Env = append(cmd.Env, "PYTHONPATH=clients:testdata", "PYTHONDONTWRITEBYTECODE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // also the worker
	read, _ := readLines(t, cmd)
	read("started")

	if got := get(t, "http://"+address+"/imported"); !strings.Contains(got, "fork") || !strings.Contains(got, "--preload") {
		t.Errorf("a session from before the fork says %q, want the cause", got)
	}
	for range 8 { // each stream that stayed open would keep one of the two threads
		resp, err := httpGet("http://" + address + "/events")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if got, want := get(t, "http://"+address+"/own"), "refused: {}"; got != want {
		t.Errorf("the worker's own session says %q, want %q", got, want)
	}
	a.follow("room", "--watch")("joined lobby ann")
}
