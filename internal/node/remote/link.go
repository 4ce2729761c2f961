package remote

import (
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// Close closes conn. It ignores errors and panics, because the node has no further use for the link either way.
func Close(conn transport.Link) { _ = tasks.Guard(conn.Close) }

// IsPlaintext reports whether conn is not encrypted although the Transport has credentials.
func IsPlaintext(conn transport.Link) (is bool) {
	_ = tasks.Guard(func() error { is = conn.Peer().Plaintext; return nil })
	return is
}

// ExpectMember lets the wrappers of conn find the node at the other end in its first frame; see transport.MemberOf.
func ExpectMember(conn transport.Link, limits wire.Limits) {
	eachRecorder(conn, func(r plugin.MemberRecorder) {
		r.Expect(func(frame []byte) (plugin.Member, bool) {
			f, err := wire.Decode(frame, limits)
			if err != nil || f.Hello == nil {
				return plugin.Member{}, false
			}
			return plugin.Member{NodeID: f.NodeID, Name: SanitizeName(f.Hello.Name)}, true
		})
	})
}

// SetMember tells the wrappers of conn which node is at the other end, in case they could not decode its first frame.
func SetMember(conn transport.Link, id uint64, name string) {
	eachRecorder(conn, func(r plugin.MemberRecorder) { r.SetMember(plugin.Member{NodeID: id, Name: SanitizeName(name)}) })
}

func eachRecorder(conn transport.Link, f func(plugin.MemberRecorder)) {
	_ = tasks.Guard(func() error { // an Unwrap method that panics only leaves the member unknown
		for layer := range plugin.Layers(conn) {
			if r, ok := layer.(plugin.MemberRecorder); ok {
				f(r)
			}
		}
		return nil
	})
}
