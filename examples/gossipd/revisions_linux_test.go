package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestFloodOfWaitingReads sends ten times as many reads for a lost write as a daemon with 256 MiB lets wait.
func TestFloodOfWaitingReads(t *testing.T) {
	skipIfShort(t)
	const memory, limit = 256 << 20, 204
	p := newProcess(t, "a", "--cluster=flood", "--name=a", "--listen="+hosts[0]+":0", fmt.Sprint("--memory=", memory))
	elsewhere := newProcess(t, "b", "--cluster=flood", "--name=b", "--listen="+hosts[0]+":0")
	p.start()
	elsewhere.start()
	_, lost := infoClient(elsewhere)(http.MethodPut, "key=lost", "v")

	responses := make(chan string, 10*limit) // has room for all
	padding := strings.Repeat("x", 32<<10)
	for range 10 * limit {
		conn, err := net.Dial("unix", strings.TrimPrefix(p.api, "--api=unix:"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(2 * time.Minute))
		fmt.Fprintf(conn, "GET /v1/info?key=lost&timeout=1m&revision=%s HTTP/1.0\r\nHost: localhost\r\nPadding: %s\r\n\r\n",
			lost.Revision, padding)
		go func() {
			text, _ := io.ReadAll(conn) // an error shows in the text
			responses <- string(text)
		}()
	}
	for range 9 * limit {
		if text := <-responses; !strings.Contains(text, " 503 ") || !strings.Contains(text, "--max-waiting-reads") {
			t.Fatalf("a read beyond the limit gets %q, want status 503 and the flag", text)
		}
	}
	if waiting := limit - len(responses); waiting != limit {
		t.Errorf("%d reads are waiting, want %d", waiting, limit)
	}

	revision, _ := p.run("put", "k", "v", "--print-revision")
	p.want("v", "get", "k", "--revision", strings.TrimSpace(revision))
	peak := p.peakMemory()
	t.Logf("peak: %d MiB", peak>>20)
	if peak >= memory && !isRace() {
		t.Errorf("the daemon used %d MiB, want less than %d", peak>>20, memory>>20)
	}
}
