package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestHolderVanishes makes a client's socket drop everything that it receives, as if its machine had lost power.
func TestHolderVanishes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	a.api = "--api=" + hosts[0] + ":" + freePort(t)
	a.args[len(a.args)-1] = a.api
	a.start()
	changes := a.follow("watch")
	conn, err := net.Dial("tcp", strings.TrimPrefix(a.api, "--api="))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprint(conn, "PUT /v1/hold?key=k&ttl=1s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv")
	if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("the response is %v, %v, want status 200", resp, err)
	}
	changes("added k")
	dropIncoming(t, conn)
	changes("deleted k")
}

// dropIncoming makes a TCP socket drop everything that it receives.
func dropIncoming(t *testing.T, conn net.Conn) {
	t.Helper()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) {
		//lint:ignore SA1019 The replacement is in a module that gossipd does not otherwise import.
		err = syscall.AttachLsf(int(fd), []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K, K: 0}})
	})
	if errors.Is(err, syscall.EPERM) {
		t.Skip("this kernel requires root to attach a filter to a TCP socket")
	}
	if err != nil {
		t.Fatal(err)
	}
}
