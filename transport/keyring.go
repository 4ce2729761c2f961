package transport

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// minKeySize is the minimum length of a key in a [Keyring], in bytes.
const minKeySize = 16

// Keyring holds secret keys that all nodes of a cluster share, like the keyring of hashicorp/memberlist. It lets
// nodes authenticate each other over TLS without a certificate authority. Create one with [NewKeyring]. A Keyring
// is safe for concurrent use.
//
// A node authenticates itself with the first key, and accepts peers that use any of its keys. You can therefore
// rotate a key without downtime. Complete each step on all nodes before starting the next:
//
//  1. Add the new key after the old one.
//  2. Move the new key to the front.
//  3. Remove the old key.
//
// Existing links stay open, even to a peer that has only the removed key, until you call [Keyring.CloseRemoved].
type Keyring struct {
	// certs holds one certificate per key, in the order of the keys. It is never empty.
	certs atomic.Pointer[[]tls.Certificate]

	lookalikes atomic.Pointer[[]lookalike] // of all keys; not nil once certs is set

	links keyedLinks
}

// NewKeyring returns a Keyring with the given keys. There must be at least one key, and each must be at least 16
// bytes long.
//
// Keys must be random, such as 32 bytes from crypto/rand. Do not use a password: anyone who can connect to a node
// can run an offline guessing attack against its key.
//
// A key is used byte for byte, so a final newline makes it another key, and base64 is not decoded. If that is all that a
// peer's key differs in, the error of the node that refuses it says so. A printable key is refused if it contains an unexpanded
// $(...), ${...} or {{...}}, or is just $NAME, %NAME% or a command in backquotes.
//
// Shared keys need Ed25519. NewKeyring returns an error in a program that forbids that algorithm, with GODEBUG=tlsauth=pq or
// by importing crypto/tls/fipsonly. Go's native FIPS 140-3 mode (GODEBUG=fips140) allows it.
func NewKeyring(keys ...[]byte) (*Keyring, error) {
	k := new(Keyring)
	if err := k.Set(keys...); err != nil {
		return nil, err
	}
	return k, nil
}

// Set replaces the keys that new links use. The keys must meet the requirements of [NewKeyring]. If Set returns an
// error, the previous keys stay in effect.
func (k *Keyring) Set(keys ...[]byte) error {
	var errs []error
	if len(keys) == 0 {
		errs = append(errs, errors.New("no key"))
	}
	certs := make([]tls.Certificate, len(keys))
	var lookalikes []lookalike
	for i, key := range keys {
		lookalikes = append(lookalikes, lookalikesOf(key, i+1)...)
		var err error
		if certs[i], err = deriveCertificate(key); err != nil {
			errs = append(errs, fmt.Errorf("key %d of %d: %w", i+1, len(keys), err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf(`set shared keys: %w; make a key with "openssl rand -base64 32", and give that same key to all nodes`, err)
	}
	// Ask package tls now whether it would sign with the key. Otherwise every handshake would fail later.
	hello := tls.ClientHelloInfo{SupportedVersions: []uint16{tls.VersionTLS13}, SignatureSchemes: []tls.SignatureScheme{tls.Ed25519}}
	if err := hello.SupportsCertificate(&certs[0]); err != nil {
		return fmt.Errorf("set shared keys: %v; shared keys need Ed25519, so %s, or use certificates of a kind that is allowed", err, allowEd25519(err))
	}
	k.lookalikes.Store(&lookalikes)
	k.certs.Store(&certs)
	return nil
}

// allowEd25519 returns the remedy for the error with which package tls has refused Ed25519. It has to match the error's text,
// because package tls does not export its type.
func allowEd25519(refusal error) string {
	if strings.Contains(refusal.Error(), "tlsauth") {
		return "remove tlsauth from GODEBUG"
	}
	return "replace BoringCrypto and crypto/tls/fipsonly with GODEBUG=fips140=on"
}

// TLS returns a mutual TLS configuration for both dialing and accepting links. The configuration and its clones
// always use the keys from the latest [Keyring.Set]. It also works for servers and clients other than gossip
// transports.
//
// The configuration checks neither host names nor expiration times, so it works with any address and with a wrong
// clock. A shared key does not identify a node, so the Identity of a [Peer] is empty. Do not replace
// VerifyConnection, because that function checks the peer's key, or ClientSessionCache, through which
// [Keyring.CloseRemoved] finds the links.
func (k *Keyring) TLS() *tls.Config {
	first := func() (*tls.Certificate, error) { return &(*k.certs.Load())[0], nil }
	return &tls.Config{
		MinVersion:           tls.VersionTLS13, // TLS 1.3 hides certificates from eavesdroppers
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return first() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return first() },

		// The built-in verification of package tls only supports host names and CAs. These two settings turn it off
		// but still require a certificate, which k.verify then checks.
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		VerifyConnection:   k.verify,

		SessionTicketsDisabled: true, // links are long-lived, so session resumption would save little
		ClientSessionCache:     keyTracker{k},
	}
}

// verify returns an error unless the peer's certificate was derived from a key in the keyring. It compares only
// public keys, because package tls checks that the peer owns the matching private key.
func (k *Keyring) verify(state tls.ConnectionState) error {
	public := peerKey(&state)
	if k.has(public) {
		return nil
	}
	err := errors.New("the peer's key is not in this node's keyring")
	lookalikes := *k.lookalikes.Load()
	if i := slices.IndexFunc(lookalikes, func(l lookalike) bool { return public.Equal(l.public) }); i >= 0 {
		err = fmt.Errorf("%w: %s", err, lookalikes[i].why)
	}
	return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
}

// has reports whether public was derived from a key in the keyring.
func (k *Keyring) has(public ed25519.PublicKey) bool {
	return slices.ContainsFunc(*k.certs.Load(), func(c tls.Certificate) bool { return public.Equal(c.Leaf.PublicKey) })
}

// peerKey returns the public key in the peer's certificate, or nil if that cannot have been derived from a shared key.
func peerKey(state *tls.ConnectionState) ed25519.PublicKey {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	public, _ := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return public
}

// deriveKey returns the key pair of a shared key. The derivation must never change, because all nodes have to arrive at the
// same key pair.
func deriveKey(key []byte) (ed25519.PrivateKey, error) {
	if len(key) < minKeySize {
		return nil, fmt.Errorf("it has %d bytes, want at least %d", len(key), minKeySize)
	}
	if !slices.ContainsFunc(key, func(b byte) bool { return b != 0 }) {
		return nil, errors.New("all of its bytes are zero")
	}
	seed, err := hkdf.Key(sha256.New, key, nil, "grapevine shared key", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// deriveCertificate returns a self-signed certificate with the key pair of a shared key. Peers ignore all other fields of
// the certificate.
func deriveCertificate(key []byte) (tls.Certificate, error) {
	if err := checkExpanded(key); err != nil {
		return tls.Certificate{}, err
	}
	private, err := deriveKey(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "grapevine shared key"},
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // means "never expires" in RFC 5280
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}, err
}
