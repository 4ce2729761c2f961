// Package fipsonly_test needs GOEXPERIMENT=boringcrypto. Run it with "make modules ONLY=platforms".
package fipsonly_test

import (
	"crypto/rand"
	_ "crypto/tls/fipsonly"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
)

// TestKeyringIsRefused checks that NewKeyring fails if package tls forbids Ed25519, instead of every link failing.
func TestKeyringIsRefused(t *testing.T) {
	_, err := transport.NewKeyring([]byte(rand.Text()))
	if want := "use certificates"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("NewKeyring: error %v, want %q in it", err, want)
	}
}
