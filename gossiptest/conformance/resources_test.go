package conformance

import (
	"errors"
	"net"
	"runtime"
	"testing"
	"time"
)

// TestCutDuringDial cuts connections that the kernel has established, but whose dials may not have returned yet.
func TestCutDuringDial(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("opens many real sockets, on Linux")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // keeps the dialer from running
	for range 20 {
		earlier := sockets()
		dialed := background(func() error {
			c, err := net.DialTimeout("tcp", l.Addr().String(), 10*time.Second)
			if err == nil {
				c.Close()
			}
			return err
		})
		runtime.Gosched()
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		cutConnections(earlier)
		c.Close()
		if timeout, ok := errors.AsType[net.Error](<-dialed); ok && timeout.Timeout() {
			t.Fatalf("the dial did not notice the cut: %v", timeout)
		}
	}
}
