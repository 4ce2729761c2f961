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

// tls returns the configuration of mutual TLS, or nil for none.
func (s *Settings) TLS() (*tls.Config, error) {
	switch certificates := s.cert != "" || s.key != "" || s.ca != ""; {
	case certificates && s.sharedKeys != "":
		return nil, Error{Err: errors.New("both certificates and shared keys: remove --shared-keys, or all of --tls-cert, --tls-key and --tls-ca")}
	case s.sharedKeys != "":
		keys, err := readKeys(s.sharedKeys)
		if errors.Is(err, fs.ErrNotExist) { // its disk may be mounted late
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
		return nil, Error{Err: errors.New("TLS needs three files: give all of --tls-cert, --tls-key and --tls-ca")}
	}
	tlsConfig, err := transport.LoadTLS(s.ca, s.cert, s.key)
	if err != nil {
		text := strings.ReplaceAll(err.Error(), "\n", "; ") // others write the files, perhaps a moment later
		return nil, errors.New(text + ": correct --tls-ca, --tls-cert or --tls-key, or renew the files together")
	}
	tlsConfig.ServerName = s.serverName
	return tlsConfig, nil
}

// WarnCertificate logs why other nodes would refuse the certificate of this one, before the node runs. That t
// cannot dial its own address says nothing: the node may be behind a router.
func (s *Settings) WarnCertificate(t *streamtransport.Transport, log *slog.Logger) {
	err := s.CheckCertificate(t, 2*time.Second)
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, errNotAdmitted) {
		log.Warn("this node will hardly find others", "err", err)
	}
}

// errNotAdmitted is why CheckCertificate refuses a name.
var errNotAdmitted = errors.New("give this node the --name in its certificate")

// CheckCertificate returns why other nodes would refuse the certificate of this one. Before the node runs, t
// dials itself, for so long at most.
func (s *Settings) CheckCertificate(t *streamtransport.Transport, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	link, err := t.Dial(ctx, t.Addr())
	if err != nil {
		return fmt.Errorf("other nodes would refuse this one: %w: correct the certificate, --advertise or "+
			"--tls-server-name", err)
	}
	defer link.Close()
	patterns, names := s.tlsNames, transport.Names(link)
	fits := func(pattern string) bool {
		ok, _ := path.Match(pattern, s.Name)
		return ok && slices.Contains(names, s.Name)
	}
	if len(patterns) > 0 && !slices.ContainsFunc(patterns, fits) {
		return fmt.Errorf("other nodes would refuse %q: %s is for %q, and --tls-names admits %q: %w",
			s.Name, s.cert, names, patterns, errNotAdmitted)
	}
	return nil
}

const CertificateWarning = "the certificate needs care: renew certificate and key, " +
	"and restart gossipd if systemd has copied them"

// WatchTLS logs what is wrong with the certificate files, or soon will be: within a minute, and then every hour,
// until stop is called.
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

// readKeys reads a file with a key in each line. Lines that are empty or begin with # do not count.
func readKeys(path string) (*transport.Keyring, error) {
	text, err := readText(path)
	if err != nil {
		return nil, fmt.Errorf("%w: correct --shared-keys", err)
	}
	const advice = "write a key of \"openssl rand -base64 32\" in each line of --shared-keys"
	var keys [][]byte
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: this is not base64: %s", path, i+1, advice) // without the key itself
		}
		keys = append(keys, key)
	}
	keyring, err := transport.NewKeyring(keys...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", path, err, advice)
	}
	return keyring, nil
}
