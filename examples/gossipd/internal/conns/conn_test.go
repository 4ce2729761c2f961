//go:build unix

package conns

import (
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// A lateConn calls a function at the start of its first read, as if its goroutine had to wait for a CPU.
type lateConn struct {
	*net.UnixConn
	meanwhile func()
}

func (c lateConn) Read(p []byte) (int, error) {
	c.meanwhile()
	return c.UnixConn.Read(p)
}

func TestArrivedRequestIsNotLost(t *testing.T) {
	socket, err := net.Listen("unix", filepath.Join(testenv.SocketDir(t), "s"))
	if err != nil {
		t.Fatal(err)
	}
	l := Limit(socket, Config{Max: 1})
	defer l.Close()
	client, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	c := conn.(*Conn)
	c.SetDeadline(time.Now().Add(time.Minute))
	c.Conn = lateConn{c.Conn.(*net.UnixConn), sync.OnceFunc(func() {
		io.WriteString(client, "GET")
		l.evict()
	})}
	if n, err := c.Read(make([]byte, 10)); n != 3 {
		t.Errorf("Read = %d, %v, want the request", n, err)
	}
	if _, err := io.WriteString(c, "OK"); err != nil || l.victim != nil {
		t.Errorf("Write = %v, and the victim is %v, want neither", err, l.victim)
	}

	// The rest of large headers has arrived, and the deadline has passed during the wait for a turn.
	io.WriteString(client, "rest")
	c.SetReadDeadline(time.Unix(1, 0))
	if n, err := (&httpConn{Conn: c, endTurn: func() {}}).Read(make([]byte, 10)); n != 4 {
		t.Errorf("after the deadline, Read = %d, %v, want the rest of the request", n, err)
	}
}
