package streamtransport

import (
	"bytes"
	"net"
	"testing"
)

type recordedConn struct {
	net.Conn
	writes [][]byte
}

func (c *recordedConn) Write(b []byte) (int, error) {
	c.writes = append(c.writes, bytes.Clone(b))
	return len(b), nil
}

func TestBatchTakesOneWrite(t *testing.T) {
	conn := new(recordedConn)
	l := &link{conn: conn, transport: &Transport{opts: Options{MaxFrame: DefaultMaxFrame}}}
	err := l.SendBatch([][]byte{[]byte("x"), nil, []byte("yz")})
	if want := "\x01x\x00\x02yz"; err != nil || len(conn.writes) != 1 || string(conn.writes[0]) != want {
		t.Errorf("SendBatch = %v and writes %q, want the single write %q", err, conn.writes, want)
	}
}
