package memberlist

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// A token is a random string that identifies one process. A bridge publishes its token in its descriptor, so only the
// members of its cluster know it. Unlike a name or an address, it is never reused.
type token string

// digest returns a hash of data that only the members can compute, and that therefore reveals nothing about the data.
func (t token) digest(data []byte) uint64 {
	h := sha256.New()
	h.Write([]byte(t))
	h.Write(data)
	var sum [sha256.Size]byte
	return binary.BigEndian.Uint64(h.Sum(sum[:0]))
}

// identityQuery is the first byte of a stream that asks whether a bridge has a certain identity, which follows in eight
// big-endian bytes. It is the digest of no data under the bridge's token. If the identity matches, the bridge
// responds with identityQuery. It then closes the stream.
const identityQuery = '?'

var errOtherProcess = errors.New("another process has the address")

// checkIdentity returns an error unless the process at the address of a peer is still that peer. The error is errOtherProcess
// if a process has accepted the query and has not confirmed it.
func (p *port) checkIdentity(ctx context.Context, of peer) error {
	stream, err := p.dial(ctx, Address{Addr: of.Address, Name: of.Name}, p.conf.TCPTimeout)
	if err != nil {
		return err
	}
	c := newLinkConn(stream)
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(binary.BigEndian.AppendUint64([]byte{identityQuery}, of.token.digest(nil))); err != nil {
		return err
	}
	var response [1]byte
	if _, err := io.ReadFull(c, response[:]); err != nil || response[0] != identityQuery {
		return cmp.Or(ctx.Err(), errOtherProcess)
	}
	return nil
}

// answerIdentityQuery responds unless the member is leaving, in which case the peer should not join it again.
func (p *port) answerIdentityQuery(c net.Conn) {
	var identity uint64
	if binary.Read(c, binary.BigEndian, &identity) != nil || p.isLeaving.Load() {
		return
	}
	if identity == p.token.digest(nil) {
		_, _ = c.Write([]byte{identityQuery}) // if this fails, the peer asks again
	}
}
