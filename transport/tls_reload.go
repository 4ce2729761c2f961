package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
)

// CheckTLS reports problems that prevent new links from working, or soon will. The configuration must come from
// [LoadTLS] or be a clone of such a configuration; for any other, CheckTLS returns nil. Call CheckTLS at startup
// and then every hour, and log any error.
//
// CheckTLS reports these problems:
//
//   - A file is missing or malformed, or the certificate does not match the key, or a renewed certificate fails
//     verification or is not valid yet. New links then use the last valid files until that certificate expires.
//   - The certificate does not chain to any CA in the CA file.
//   - The certificate or a CA in its chain has expired, is not valid yet, or expires soon. "Soon" means within 30
//     days or the last seventh of its validity period, whichever is shorter. CAs outside the chain are not checked.
//     If a CA outlives the certificate and the CA file holds another CA that expires later, a rotation may be in
//     progress. The CA then expires soon only if it issued the certificate within that period and its last six days.
//   - The certificate is missing the serverAuth or clientAuth extended key usage.
func CheckTLS(config *tls.Config) error {
	if config == nil {
		return nil
	}
	l, ok := config.ClientSessionCache.(*tlsFiles)
	if !ok {
		return nil
	}
	_, err := l.cas.latest()
	pair, pairErr := l.keyPair()
	if err = errors.Join(err, pairErr); err != nil {
		err = fmt.Errorf("new links use the last valid TLS files: %w", err)
	}
	return errors.Join(err, l.checkChainExpiry(pair), l.checkUsage(pair.Leaf, x509.ExtKeyUsageServerAuth),
		l.checkUsage(pair.Leaf, x509.ExtKeyUsageClientAuth))
}

// A warning of expiry must begin after the time at which a healthy issuer renews. The example in cert-manager's manual
// renews a certificate with a sixth of its validity period left. SPIRE stops issuing from a CA with a sixth or seven
// days left, whichever is shorter.
const (
	warningDivisor     = 7                   // the warning lasts at most this fraction of the validity period
	maxExpiryWarning   = 30 * 24 * time.Hour // the longest warning for any certificate
	maxRotationWarning = 6 * 24 * time.Hour  // the longest warning for a CA that may be in rotation
)

// chains returns the certificate chains that lead from pair.Leaf to a trusted CA and are valid at the given time.
func (l *tlsFiles) chains(pair *tls.Certificate, at time.Time) ([][]*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: l.cas.good.Load().value, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: at}
	for _, cert := range parse(pair) {
		opts.Intermediates.AddCert(cert)
	}
	return pair.Leaf.Verify(opts)
}

// parse returns the leaf and intermediate certificates in pair.
func parse(pair *tls.Certificate) []*x509.Certificate {
	certs, _ := x509.ParseCertificates(slices.Concat(pair.Certificate...)) // cannot fail: parsePair has parsed them before
	return certs
}

// verify checks the given certificate as a peer with the same CAs would. It returns an error if that peer would
// reject the certificate now.
func (l *tlsFiles) verify(pair *tls.Certificate) error {
	_, err := l.chains(pair, time.Now())
	if err == nil {
		return nil
	}
	cert, advice := l.node.paths[0], ""
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		advice = fmt.Sprintf(": append its CA certificate to %s, or its intermediate certificate to %s",
			l.cas.paths[0], cert)
	}
	return fmt.Errorf("peers that trust the same CAs will reject the certificate in %s: %w%s", cert, err, advice)
}

// checkChainExpiry returns nil if the given certificate has at least one chain to a trusted CA in which no
// certificate expires soon. Otherwise it returns the problems of the chain that stays valid longest.
func (l *tlsFiles) checkChainExpiry(pair *tls.Certificate) error {
	leaf, node := pair.Leaf, parse(pair)
	cas, _ := l.cas.good.Load().files[0].certificates()                // cannot fail: the file was parsed before
	err := errors.Join(l.verify(pair), l.checkExpiry(leaf, leaf, cas)) // the result if the loop finds no chain
	certs := slices.Concat(node, cas)
	slices.SortFunc(certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	// Verify finds only the chains that are valid at one given time. A chain is still valid at the instant when the
	// earliest of its certificates expires, so trying each certificate's expiration time finds all chains, even
	// expired ones. The times are in ascending order, so the last error belongs to the chain that stays valid
	// longest.
	for _, cert := range certs {
		chains, _ := l.chains(pair, cert.NotAfter)
		for _, chain := range chains {
			var errs []error
			for _, cert := range chain {
				errs = append(errs, l.checkExpiry(cert, leaf, cas))
			}
			if err = errors.Join(errs...); err == nil {
				return nil
			}
		}
	}
	return err
}

// checkExpiry returns an error if cert has expired, expires soon or is not valid yet. The argument leaf is the
// node's own certificate, and cert is either that certificate or a CA certificate in its chain. The argument cas
// holds the trusted CAs.
func (l *tlsFiles) checkExpiry(cert, leaf *x509.Certificate, cas []*x509.Certificate) error {
	name := "the certificate loaded from " + l.node.paths[0]
	if cert != leaf {
		name = fmt.Sprintf("the CA certificate %s", cert.Subject)
	}
	if time.Now().Before(cert.NotBefore) {
		return fmt.Errorf("%s is not valid before %s: check this machine's clock",
			name, cert.NotBefore.Format(time.RFC3339))
	}
	notice := min(cert.NotAfter.Sub(cert.NotBefore)/warningDivisor, maxExpiryWarning)
	left := time.Until(cert.NotAfter)
	outlivesCert := func(ca *x509.Certificate) bool { return ca.NotAfter.After(cert.NotAfter) }
	if cert.NotAfter.After(leaf.NotAfter) && slices.ContainsFunc(cas, outlivesCert) {
		// The next leaf may come from a successor of this CA, or from a new intermediate under the same root. A
		// retired CA stays in the chain until then, so the rotation is stuck only if the CA issued the leaf too late.
		notice, left = min(notice, maxRotationWarning), cert.NotAfter.Sub(leaf.NotBefore)
	}
	if left > notice {
		return nil
	}
	return fmt.Errorf("%s expires at %s", name, cert.NotAfter.Format(time.RFC3339))
}

// checkUsage returns an error if cert may not be used for the given extended key usage.
func (l *tlsFiles) checkUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) error {
	usages := cert.ExtKeyUsage
	if len(usages)+len(cert.UnknownExtKeyUsage) == 0 || slices.Contains(usages, usage) ||
		slices.Contains(usages, x509.ExtKeyUsageAny) {
		return nil
	}
	name, fails := "clientAuth", "dials"
	if usage == x509.ExtKeyUsageServerAuth {
		name, fails = "serverAuth", "accepts"
	}
	return fmt.Errorf("%w: the certificate in %s is missing the extended key usage %s, so every link that this node %s will fail: "+
		"issue a certificate with both serverAuth and clientAuth", ErrUnauthorized, l.node.paths[0], name, fails)
}

// tlsFiles holds the reloadable files behind a configuration that [LoadTLS] returned.
//
// Package tls has a callback that lets a server reload its CAs, but no such callback for a client. The transports
// therefore have to refresh RootCAs before each dial. To let them find the files from a configuration or any clone
// of it, tlsFiles is stored in the ClientSessionCache field. It never caches a session.
type tlsFiles struct {
	cas      content[*x509.CertPool]
	node     content[*tls.Certificate]
	verified atomic.Pointer[tls.Certificate] // the most recent certificate that chained to a trusted CA

	// These are the values that tlsConfig stored in the tls.Config. Renew and CheckClient compare a configuration's
	// fields with them to detect which fields the application has overridden.
	pool      *x509.CertPool
	forClient func(*tls.ClientHelloInfo) (*tls.Config, error)
	forServer func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
}

var _ tls.ClientSessionCache = (*tlsFiles)(nil)

func (l *tlsFiles) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

func (l *tlsFiles) Put(string, *tls.ClientSessionState) {}

// tlsConfig builds the tls.Config that is backed by l. It must be called only once.
func (l *tlsFiles) tlsConfig() *tls.Config {
	l.pool = l.cas.good.Load().value
	l.forServer = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return l.certificate() }
	config := &tls.Config{
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.certificate() },
		GetClientCertificate: l.forServer,
		RootCAs:              l.pool,
		ClientCAs:            l.pool,
		ClientAuth:           tls.RequireAndVerifyClientCert,

		// A peer whose CA has been removed must not be able to reconnect by resuming an old session. Links are
		// long-lived, so resumption would save little anyway.
		SessionTicketsDisabled: true,
		ClientSessionCache:     l,
	}
	l.forClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := config.Clone()
		c.ClientSessionCache = l
		l.Renew(c)
		if servesHTTP2(hello, config) {
			for _, protocol := range []string{"h2", "http/1.1"} {
				if !slices.Contains(c.NextProtos, protocol) {
					c.NextProtos = append(slices.Clip(c.NextProtos), protocol)
				}
			}
		}
		return c, nil
	}
	config.GetConfigForClient = l.forClient
	return config
}

// servesHTTP2 reports whether hello was received by an http.Server that has config as its TLSConfig and supports
// HTTP/2. The server lists its protocols only in a private clone of config. The result of
// GetConfigForClient replaces that clone, so it must list them too, or every client would fall back to HTTP/1.1.
func servesHTTP2(hello *tls.ClientHelloInfo, config *tls.Config) bool {
	if hello == nil || hello.Context() == nil { // the application has called GetConfigForClient itself
		return false
	}
	s, ok := hello.Context().Value(http.ServerContextKey).(*http.Server)
	return ok && s.TLSConfig == config && s.TLSNextProto["h2"] != nil && (s.Protocols == nil || s.Protocols.HTTP2())
}

// keyPair returns the certificate and key to use for new links, normally the ones on disk. It falls back to an earlier
// certificate if the files cannot be loaded, or if the new certificate fails verification and the earlier one still
// passes. The error then gives the reason for the fallback.
func (l *tlsFiles) keyPair() (*tls.Certificate, error) {
	l.cas.latest() // reload the CAs before l.verify uses them
	latest, err := l.node.latest()
	refusal := l.verify(latest)
	if refusal == nil {
		l.verified.Store(latest)
	} else if earlier := l.verified.Load(); earlier != nil && l.verify(earlier) == nil {
		return earlier, errors.Join(err, refusal)
	}
	return latest, err
}

// certificate returns the certificate that this node presents in a handshake.
func (l *tlsFiles) certificate() (*tls.Certificate, error) {
	pair, err := l.keyPair()
	if err != nil && time.Now().After(pair.Leaf.NotAfter) { // even the fallback certificate has expired
		return nil, fmt.Errorf("the certificate has expired and its replacement is not usable: %w", err)
	}
	return pair, nil
}

// Renew updates c, a clone of the configuration, with the CAs that are currently in the file. It also clears the
// GetConfigForClient that LoadTLS installed, which would otherwise replace c with a copy of the original
// configuration. Fields that the application has overridden in c are left unchanged.
func (l *tlsFiles) Renew(c *tls.Config) {
	// Clear GetConfigForClient below only if c is a clone, or verifies clients against the same CAs. An application
	// may instead have copied just that function into its own configuration, which requires no client certificate
	// by itself. Clearing the function there would turn off client authentication.
	isClone := c.ClientSessionCache == l || c.ClientCAs == l.pool && c.ClientAuth != tls.NoClientCert
	latest, _ := l.cas.latest()
	if c.RootCAs == l.pool {
		c.RootCAs = latest
	}
	if c.ClientCAs == l.pool {
		c.ClientCAs = latest
	}
	if isClone && sameFunc(c.GetConfigForClient, l.forClient) {
		c.GetConfigForClient = nil
	}
}

// CheckClient returns an error if the certificate in the files is not valid for client authentication. The argument
// c is a clone of the configuration. CheckClient returns nil if the application has changed c to present a
// different certificate.
func (l *tlsFiles) CheckClient(c *tls.Config) error {
	if !sameFunc(c.GetClientCertificate, l.forServer) {
		return nil
	}
	pair, _ := l.keyPair()
	return l.checkUsage(pair.Leaf, x509.ExtKeyUsageClientAuth)
}

// sameFunc reports whether the functions a and b have the same code pointer. Go does not allow comparing functions
// with ==.
func sameFunc(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }
