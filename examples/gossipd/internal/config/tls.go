package config

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TLS returns the mutual TLS configuration for connections between nodes, based on either certificates or shared
// keys. It returns nil if neither is configured. It logs a warning for each shared key that looks like a mistake.
func (s *Settings) TLS(log *slog.Logger) (*tls.Config, error) {
	switch certificates := s.cert != "" || s.key != "" || s.ca != ""; {
	case certificates && s.sharedKeys != "":
		return nil, Error{Err: errors.New("cannot use both certificates and shared keys: " +
			"remove --shared-keys, or all of --tls-cert, --tls-key and --tls-ca")}
	case s.sharedKeys != "":
		keys, err := readKeys(s.sharedKeys, log)
		// A missing file is not a configuration error, because its disk may not be mounted yet.
		if errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err != nil {
			return nil, Error{Err: err}
		}
		return keys.TLS(), nil
	case !certificates:
		return nil, nil
	}
	if s.cert == "" || s.key == "" || s.ca == "" {
		return nil, Error{Err: errors.New("TLS needs three files: set all of --tls-cert, --tls-key and --tls-ca")}
	}
	tlsConfig, err := transport.LoadTLS(s.ca, s.cert, s.key)
	if err != nil {
		// Do not wrap the error in Error, which would stop systemd from retrying: another program may be about to
		// write the files.
		text := strings.ReplaceAll(err.Error(), "\n", "; ")
		return nil, errors.New(text + ": check --tls-ca, --tls-cert and --tls-key, and renew the files together")
	}
	tlsConfig.ServerName = s.serverName
	return tlsConfig, nil
}

// Encryption returns how links between nodes are encrypted: "certificates", "shared keys" or "none".
func (s *Settings) Encryption() string {
	switch {
	case s.sharedKeys != "":
		return "shared keys"
	case s.cert != "":
		return "certificates"
	}
	return "none"
}

// PlaintextWarning is the log message for --allow-plaintext.
const PlaintextWarning = "--allow-plaintext is set, so links are encrypted only if the peer has credentials; " +
	"remove it once \"gossipd status\" lists no plaintext link on any node"

// WarnCertificate logs a warning if other nodes would reject this node's certificate. It finds out by dialing the
// node's own address, so it must be called before the node starts. Dial errors that are unrelated to the
// certificate are ignored, because a node behind NAT may be unable to reach its own advertised address.
func (s *Settings) WarnCertificate(t *streamtransport.Transport, log *slog.Logger) {
	err := s.CheckCertificate(t, 2*time.Second)
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, errNotAdmitted) {
		log.Warn("certificate check failed; this node may be unable to join the cluster", "err", err)
	}
}

// errNotAdmitted is wrapped by CheckCertificate's error if --name does not match the certificate or --tls-names.
var errNotAdmitted = errors.New("set --name to a name in this node's certificate")

// CheckCertificate returns an error if other nodes would reject this node's certificate. It finds out by making t
// dial its own address, with the given timeout. It must be called before the node starts.
func (s *Settings) CheckCertificate(t *streamtransport.Transport, timeout time.Duration) error {
	if s.DialOnly {
		return nil // no node dials this one, so its certificate need not be valid for its address
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	link, err := t.Dial(ctx, t.Addr())
	if err != nil {
		return fmt.Errorf("other nodes would reject this node: %w: check the certificate, --advertise and "+
			"--tls-server-name", err)
	}
	defer link.Close()
	if link.Peer().Plaintext {
		return nil // a load balancer has chosen a node without TLS, which says nothing about the certificate
	}
	patterns, names := s.tlsNames, transport.Names(link)
	fits := func(pattern string) bool {
		ok, _ := path.Match(pattern, s.Name)
		return ok && slices.Contains(names, s.Name)
	}
	if len(patterns) > 0 && !slices.ContainsFunc(patterns, fits) {
		return fmt.Errorf("other nodes would reject %q: %s is valid for %q, and --tls-names admits %q: %w",
			s.Name, s.cert, names, patterns, errNotAdmitted)
	}
	return nil
}

// CertificateWarning is the log message for a certificate that expires soon or cannot be reloaded.
const CertificateWarning = "TLS certificate needs attention; renew the certificate and key, " +
	"and restart gossipd if systemd loads them as credentials"

// WatchTLS checks the certificate files every minute until stop is called. It logs a problem, such as an upcoming
// expiry, when the problem first appears and then once an hour.
func WatchTLS(tlsConfig *tls.Config, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		var last string
		for minute := 0; ; minute++ {
			text := ""
			if err := transport.CheckTLS(tlsConfig); err != nil {
				text = err.Error()
			}
			if text != "" && (text != last || minute%60 == 0) {
				log.Warn(CertificateWarning, "err", text)
			}
			last = text
			select {
			case <-time.After(time.Minute):
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// readKeys reads a file with one base64 key per line. It ignores empty lines and lines that start with #. It
// only warns about a doubtful key, because the cluster may already be using that key.
func readKeys(path string, log *slog.Logger) (*transport.Keyring, error) {
	text, err := readText(path)
	if err != nil {
		return nil, fmt.Errorf("%w: check --shared-keys", err)
	}
	const advice = "the --shared-keys file must have one key per line; generate one with \"openssl rand -base64 32\""
	var keys [][]byte
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil {
			// Do not include the line in the error, because it may be a secret.
			return nil, fmt.Errorf("%s:%d: invalid base64: %s", path, i+1, advice)
		}
		switch at := fmt.Sprintf("%s:%d", path, i+1); {
		case i > 0 && isWrapped(strings.TrimSpace(lines[i-1]), line):
			log.Warn("shared key looks like the rest of the previous line, but counts as a separate key; "+advice, "line", at)
		case len(key) < 32 && !strings.HasSuffix(line, "="): // any 28 letters and digits are valid base64
			log.Warn("shared key is short and may be a password, which anyone who can connect could guess; "+advice, "line", at)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s: set shared keys: no key: %s", path, advice)
	}
	keyring, err := transport.NewKeyring(keys...) // its error has its own advice, because the file may not be the cause
	if err != nil {
		return nil, fmt.Errorf("%s: %w (--shared-keys)", path, err)
	}
	return keyring, nil
}

// isWrapped reports whether two consecutive lines look like one base64 text that was wrapped, as openssl does after 64
// characters and base64 after 76.
func isWrapped(first, second string) bool {
	isHex := strings.Trim(first, "0123456789abcdef") == "" // the 64 characters of "openssl rand -hex 32" are a whole key
	isFull := (len(first) == 64 || len(first) == 76) && first[0] != '#' && !strings.HasSuffix(first, "=")
	return isFull && !isHex && len(second) < len(first)
}
