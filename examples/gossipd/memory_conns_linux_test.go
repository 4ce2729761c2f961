package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestMemoryCapWithIdleConnections opens more connections than fit to each listener of a daemon with 256 MiB, whose
// entries have filled --max-bytes.
func TestMemoryCapWithIdleConnections(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("takes minutes: run make processes ONLY=memory_cap")
	}
	const limit = 256 << 20
	const unfinished = "GET /live HTTP/1.1\r\nHost: localhost\r\n"
	var headers strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&headers, "%x:\n", i)
	}
	p := startLimiters(t, 1, "--memory="+strconv.Itoa(limit), "--rate-limits=api=100/1h")[0]
	f := &flood{process: p, client: p.httpClient()}
	f.data()

	for _, kind := range []struct {
		name, text string
		n          int
	}{
		{"silent", "", 20_000}, {"used", unfinished + "\r\n", 20_000}, {"unfinished", unfinished + headers.String(), 6000},
	} {
		t.Run(kind.name, func(t *testing.T) {
			for _, socket := range []string{p.proxySocket(), strings.TrimPrefix(p.api, "--api=unix:")} {
				for range kind.n {
					conn := sendRaw(t, socket, kind.text)
					go func() {
						defer conn.Close() // only after the daemon has, so that the test needs few descriptors
						for buf, err := make([]byte, 512), error(nil); err == nil; {
							_, err = conn.Read(buf)
						}
					}()
				}
			}

			for socket, target := range map[string]string{
				p.proxySocket(): "/v1/allow/api/Host", strings.TrimPrefix(p.api, "--api=unix:"): "/v1/allow?limiter=api&tenant=ann",
			} {
				conn := sendRaw(t, socket, "POST "+target+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
				if status, _ := readHTTPHead(bufio.NewReader(conn)); status != http.StatusOK {
					t.Errorf("%s has status %d, want 200", target, status)
				}
			}
			t.Logf("peak: %d MiB; CPU time so far: %v", p.peakMemory()>>20, cpuTime(p.cmd.Process.Pid))
		})
	}
	if peak := p.peakMemory(); peak >= limit && !isRace() {
		t.Errorf("the daemon used %d MiB, want less than %d", peak>>20, limit>>20)
	}
}

// sendRaw sends text on a new connection to a Unix socket, which stays open until the test ends.
func sendRaw(t *testing.T, socket, text string) net.Conn {
	deadline := time.Now().Add(2 * time.Minute)
	conn, err := net.Dial("unix", socket)
	for errors.Is(err, syscall.EAGAIN) && time.Now().Before(deadline) { // the backlog is full
		time.Sleep(10 * time.Millisecond)
		conn, err = net.Dial("unix", socket)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(deadline)
	io.WriteString(conn, text) // an error shows in the response
	return conn
}
