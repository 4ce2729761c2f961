package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
)

// CheckTLS returns what keeps new links from working, now or soon, with a configuration of [LoadTLS] or a
// clone of it:
//
//   - A file is missing or malformed, or the certificate was renewed and the key was not. New links use
//     the last good files until their certificate ends. They do the same if ca does not vouch for a renewed
//     certificate, or if that is not valid yet.
//   - No authority in ca vouches for the certificate.
//   - The certificate has ended, or will: a fifth of its time is left, or 30 days if that is less.
//     Or it is not valid yet. The same goes for the authorities that vouch for it, and not for others in ca.
//   - The certificate lacks a usage.
//
// Call it when the program starts and then every hour, and log the error. It returns nil if all is well,
// and for configurations that LoadTLS has not made.
func CheckTLS(config *tls.Config) error {
	if config == nil {
		return nil
	}
	l, ok := config.ClientSessionCache.(*tlsFiles)
	if !ok {
		return nil
	}
	_, err := l.cas.latest()
	pair, pairErr := l.pair()
	if err = errors.Join(err, pairErr); err != nil {
		err = fmt.Errorf("new links use the last valid TLS files: %w", err)
	}
	return errors.Join(err, l.checkChainExpiry(pair), l.checkUsage(pair.Leaf, x509.ExtKeyUsageServerAuth),
		l.checkUsage(pair.Leaf, x509.ExtKeyUsageClientAuth))
}

// maxNotice is how long before the end of a certificate CheckTLS warns at most.
const maxExpiryWarning = 30 * 24 * time.Hour

// chains returns the chains from the certificate of a pair to an authority that are valid at a time.
func (l *tlsFiles) chains(pair *tls.Certificate, at time.Time) ([][]*x509.Certificate, error) {
	opts := x509.VerifyOptions{Roots: l.cas.good.Load().value, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: at}
	for _, cert := range parse(pair) {
		opts.Intermediates.AddCert(cert)
	}
	return pair.Leaf.Verify(opts)
}

// parse returns all certificates of a pair.
func parse(pair *tls.Certificate) []*x509.Certificate {
	certs, _ := x509.ParseCertificates(slices.Concat(pair.Certificate...)) // parsed before, so without an error
	return certs
}

// verify returns an error if peers with the same authorities refuse a pair now.
func (l *tlsFiles) verify(pair *tls.Certificate) error {
	_, err := l.chains(pair, time.Now())
	if err == nil {
		return nil
	}
	cert, advice := l.node.paths[0], ""
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		advice = fmt.Sprintf(": append its CA certificate to %s, or its intermediate certificate to %s",
			l.cas.paths[0], cert)
	}
	return fmt.Errorf("peers that trust the same CAs will reject the certificate in %s: %w%s", cert, err, advice)
}

// checkEnds returns an error unless a pair has a chain to an authority in which no certificate ends soon.
func (l *tlsFiles) checkChainExpiry(pair *tls.Certificate) error {
	leaf, node := pair.Leaf, parse(pair)
	cas, _ := l.cas.good.Load().files[0].certificates()           // parsed before, so without an error
	err := errors.Join(l.verify(pair), l.checkExpiry(leaf, leaf)) // unless there is a chain
	certs := slices.Concat(node, cas)
	slices.SortFunc(certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	for _, cert := range certs { // the error is about the chain that lasts longest
		chains, _ := l.chains(pair, cert.NotAfter) // each is valid when its first certificate ends
		for _, chain := range chains {
			var errs []error
			for _, cert := range chain {
				errs = append(errs, l.checkExpiry(cert, leaf))
			}
			if err = errors.Join(errs...); err == nil {
				return nil
			}
		}
	}
	return err
}

// checkEnd returns an error if cert, which is leaf or of an authority, ends soon or is not valid yet.
func (l *tlsFiles) checkExpiry(cert, leaf *x509.Certificate) error {
	name := "the certificate loaded from " + l.node.paths[0]
	if cert != leaf {
		name = fmt.Sprintf("the CA certificate %s", cert.Subject)
	}
	if time.Now().Before(cert.NotBefore) {
		return fmt.Errorf("%s is not valid before %s: check this machine's clock",
			name, cert.NotBefore.Format(time.RFC3339))
	}
	notice := min(cert.NotAfter.Sub(cert.NotBefore)/5, maxExpiryWarning)
	if time.Until(cert.NotAfter) > notice {
		return nil
	}
	return fmt.Errorf("%s expires at %s", name, cert.NotAfter.Format(time.RFC3339))
}

// checkUsage returns an error if peers that verify cert for a usage refuse it.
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

// loaded has the files of a configuration of [LoadTLS]. It is the session cache of the configuration and
// of its clones, where the transports find it, and keeps no session. Package tls asks a function for the
// authorities of clients, but has none for those of servers.
type tlsFiles struct {
	cas      content[*x509.CertPool]
	node     content[*tls.Certificate]
	verified atomic.Pointer[tls.Certificate] // the last one that had a chain to an authority

	// These are in the configuration, unless a program has set others.
	pool      *x509.CertPool
	forClient func(*tls.ClientHelloInfo) (*tls.Config, error)
	forServer func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
}

var _ tls.ClientSessionCache = (*tlsFiles)(nil)

func (l *tlsFiles) Get(string) (*tls.ClientSessionState, bool) { return nil, false }

func (l *tlsFiles) Put(string, *tls.ClientSessionState) {}

// config returns the configuration that l belongs to. Call it once.
func (l *tlsFiles) config() *tls.Config {
	l.pool = l.cas.good.Load().value
	l.forServer = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return l.certificate() }
	config := &tls.Config{
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.certificate() },
		GetClientCertificate: l.forServer,
		RootCAs:              l.pool,
		ClientCAs:            l.pool,
		ClientAuth:           tls.RequireAndVerifyClientCert,

		// A peer whose authority has been removed must not come back with an old session. Links
		// last long, so sessions would save little.
		SessionTicketsDisabled: true,
		ClientSessionCache:     l,
	}
	l.forClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := config.Clone()
		c.ClientSessionCache = l
		l.Renew(c)
		return c, nil
	}
	config.GetConfigForClient = l.forClient
	return config
}

// pair returns the certificate for new links, and why that is not the latest. While peers refuse the latest
// one, it returns an earlier one that they accept, if there is one.
func (l *tlsFiles) pair() (*tls.Certificate, error) {
	l.cas.latest() // for verify
	latest, err := l.node.latest()
	refusal := l.verify(latest)
	if refusal == nil {
		l.verified.Store(latest)
	} else if earlier := l.verified.Load(); earlier != nil && l.verify(earlier) == nil {
		return earlier, errors.Join(err, refusal)
	}
	return latest, err
}

// certificate returns the certificate of this node.
func (l *tlsFiles) certificate() (*tls.Certificate, error) {
	pair, err := l.pair()
	if err != nil && time.Now().After(pair.Leaf.NotAfter) { // it is of no use any more
		return nil, fmt.Errorf("the certificate has expired and its replacement is not usable: %w", err)
	}
	return pair, nil
}

// Renew gives c, a clone of the configuration, the authorities that are in the file now, and removes the
// function that would replace c by a copy of the original. It leaves what a program has set in c.
func (l *tlsFiles) Renew(c *tls.Config) {
	// A program may have given GetConfigForClient to a configuration of its own, which asks for no certificate.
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

// CheckClient returns an error if c, a clone of the configuration, has the certificate of the files and
// servers refuse that from clients.
func (l *tlsFiles) CheckClient(c *tls.Config) error {
	if !sameFunc(c.GetClientCertificate, l.forServer) {
		return nil
	}
	pair, _ := l.pair()
	return l.checkUsage(pair.Leaf, x509.ExtKeyUsageClientAuth)
}

// isSame reports whether a and b have the same code. Go does not compare functions.
func sameFunc(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }
