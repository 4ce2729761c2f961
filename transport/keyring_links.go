package transport

import (
	"container/list"
	"crypto/ed25519"
	"crypto/tls"
	"sync"
)

// CloseRemoved closes the links on which either side authenticated itself with a key that is no longer in the keyring,
// and returns their number. Call it after [Keyring.Set] has removed a key that may have been compromised.
//
// Nodes that have a remaining key reconnect immediately. The links include call connections, so a call in progress
// may fail. CloseRemoved covers the transports that have the result of [Keyring.TLS], or a clone, in their option TLS or
// DialTLS. It does not close the connections of other servers and clients.
//
// A link that was opening during Set is judged by its peer's key alone, because TLS does not report a connection's own key.
func (k *Keyring) CloseRemoved() int {
	var removed []*keyedLink
	k.links.mu.Lock()
	k.links.isEnforced = true
	for e := k.links.open.Front(); e != nil; {
		next := e.Next()
		if l := e.Value.(*keyedLink); !k.has(l.own) || !k.has(l.peer) {
			removed = append(removed, l)
			k.links.open.Remove(e)
		}
		e = next
	}
	k.links.mu.Unlock()
	for _, l := range removed {
		l.close()
	}
	return len(removed)
}

// keyedLinks is the set of open links that a Keyring has authenticated.
type keyedLinks struct {
	mu   sync.Mutex // guards the fields below
	open list.List  // of *keyedLink; a map would make Keyring incomparable

	// The field isEnforced is set by the first call of CloseRemoved. From then on, a link is closed as it opens if its
	// peer's key has been removed since the TLS handshake. Otherwise a peer could keep its access by delaying its
	// greeting, or by opening a new stream on an old gRPC connection.
	isEnforced bool
}

type keyedLink struct {
	own, peer ed25519.PublicKey
	close     func()
}

// A keyTracker lets the transports register their links with a Keyring; see endpoint.TrackKeys. It poses as a
// tls.ClientSessionCache that stores nothing, because that field survives the cloning of a configuration.
type keyTracker struct{ ring *Keyring }

func (keyTracker) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

func (keyTracker) Put(string, *tls.ClientSessionState) {}

func (t keyTracker) Track(state *tls.ConnectionState, closeLink func()) (stop func()) {
	k := t.ring
	l := &keyedLink{own: (*k.certs.Load())[0].Leaf.PublicKey.(ed25519.PublicKey), peer: peerKey(state), close: closeLink}
	if l.peer == nil || len(state.VerifiedChains) > 0 {
		return func() {} // a shared gRPC server has authenticated the peer with credentials of its own
	}
	k.links.mu.Lock()
	if k.links.isEnforced && !k.has(l.peer) {
		k.links.mu.Unlock()
		closeLink()
		return func() {}
	}
	e := k.links.open.PushBack(l)
	k.links.mu.Unlock()
	return func() {
		k.links.mu.Lock()
		defer k.links.mu.Unlock()
		k.links.open.Remove(e) // does nothing if CloseRemoved has removed it
	}
}
