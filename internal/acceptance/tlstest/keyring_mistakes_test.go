package tlstest_test

import (
	"encoding/base64"
	"errors"
	"go/version"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

// keyText is a key as "openssl rand -base64 32" prints it, without the newline.
const keyText = "q0Zs7mVd1k9Xc3TfB8nHa5LwR2yUe6GiJ4oPtNxDvMA="

// startWithKeys returns the error of starting a node that has the given keys.
func startWithKeys(t *testing.T, keys ...[]byte) error {
	n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "shop", Listen: "127.0.0.1:0", Keys: keys})
	if err == nil {
		n.Close()
	}
	return err
}

func TestPlaceholderIsNotAKey(t *testing.T) {
	for _, text := range []string{
		"$(openssl rand -base64 32)", "${GOSSIP_CLUSTER_KEY}", "{{ .Values.clusterKey }}", "${{ secrets.CLUSTER_KEY }}",
		"${GOSSIP_CLUSTER_KEY}\r\n", "{{ .Values.key\n| quote }}", "s3cr3t-prefix-${SUFFIX}", "{{ .Values.schlüssel }}", "${KEY}",
		"$GOSSIP_CLUSTER_KEY", `"$GOSSIP_CLUSTER_KEY"`, "%GOSSIP_CLUSTER_KEY%", "`openssl rand -base64 32`\n",
	} {
		// The other keys of a keyring admit peers just as the first does.
		for _, keys := range [][][]byte{{[]byte(text)}, {[]byte(keyText), []byte(text)}} {
			err := startWithKeys(t, keys...)
			if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "placeholder") || strings.Contains(err.Error(), text) {
				t.Errorf("Start with the keys %q = %v, want an ErrConfig that names a placeholder, and does not quote it", keys, err)
			}
		}
	}
	for _, text := range []string{
		keyText + "\n", "\x00\x01random ${bytes}", "\xff\xferandom $(bytes)", "k)7$(Qp}2${Zw9{{Lm#4", "$2b$10$N9qo8uLOickgx2ZMRZoMye",
	} {
		if _, err := transport.NewKeyring([]byte(text)); err != nil {
			t.Errorf("NewKeyring(%q) = %v, want nil", text, err)
		}
	}
}

// TestRefusalExplainsALookalike checks that the node that refuses a key says how it differs from its own, and that the peer is
// told no more than about any other key.
func TestRefusalExplainsALookalike(t *testing.T) {
	raw, _ := base64.StdEncoding.DecodeString(keyText)
	const own, peers = "this node's key 2 has a final newline", "the peer's key has a final newline"
	const isText, isDecoded = "this node uses its key 2 as text", "this node has decoded its key 2 from base64"
	for _, kind := range kinds {
		var alert string // what the peer reports in the first row
		for _, tt := range []struct{ own, peer, want string }{
			{own: keyText, peer: "an unrelated key\n"},
			{own: "an unrelated key\n", peer: keyText},
			{own: keyText + "\n", peer: keyText, want: own},
			{own: keyText + "\r\n", peer: keyText, want: own},
			{own: keyText, peer: keyText + "\n", want: peers},
			{own: keyText + "\n", peer: keyText + "\r\n", want: peers},
			{own: keyText, peer: string(raw), want: isText},
			{own: keyText + "\n", peer: string(raw), want: isText},
			{own: string(raw), peer: keyText, want: isDecoded},
			{own: string(raw), peer: keyText + "\n", want: isDecoded},
		} {
			t.Run(kind.name, func(t *testing.T) {
				from := kind.listen(t, "127.0.0.1:0", keyring(t, key("a"), []byte(tt.own)).TLS())
				to := kind.listen(t, "127.0.0.1:0", keyring(t, []byte(tt.peer)).TLS())
				refused := make(chan error, 1)
				to.OnRefused(func(_ transport.Addr, err error) { refused <- err })
				_, err := from.Dial(t.Context(), to.Addr())
				if !errors.Is(err, transport.ErrUnauthorized) {
					t.Fatalf("%q: Dial = %v, want an ErrUnauthorized", tt, err)
				}
				_, why, _ := strings.Cut(err.Error(), "keyring: ")
				if !strings.HasPrefix(why, tt.want) || tt.want == "" && why != "" || strings.Contains(why, keyText[:8]) {
					t.Errorf("%q: Dial = %v", tt, err)
				}
				_, told, _ := strings.Cut((<-refused).Error(), "remote error: ")
				if alert == "" {
					alert = told
				}
				if told == "" || told != alert {
					t.Errorf("%q: the peer is told %q, want %q", tt, told, alert)
				}
			})
		}
	}
}

// TestKeysUnderATLSPolicy runs itself in a child process, because package tls reads the policy when the program starts.
func TestKeysUnderATLSPolicy(t *testing.T) {
	if v := runtime.Version(); version.IsValid(v) && version.Compare(v, "go1.27.5") < 0 {
		t.Skip("the setting tlsauth first appeared in Go 1.27.5")
	}
	if strings.HasPrefix(os.Getenv("GODEBUG"), "tlsauth=") {
		err := startWithKeys(t, []byte(keyText))
		if !errors.Is(err, gossip.ErrConfig) {
			t.Fatalf("Start = %v, want ErrConfig", err)
		}
		t.Log(err)
		for part, want := range map[string]bool{"remove tlsauth from GODEBUG": true, "BoringCrypto": false, "openssl": false} {
			if strings.Contains(err.Error(), part) != want {
				t.Errorf("Start = %v, want %q in it: %t", err, part, want)
			}
		}
		return
	}
	for _, policy := range []string{"pq", "no256ecc"} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "GODEBUG=tlsauth="+policy)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "tlsauth="+policy) {
			t.Errorf("with tlsauth=%s: %v\n%s", policy, err, out)
		}
	}
}

func TestAdviceToListenOnLoopbackKeepsThePort(t *testing.T) {
	for listen, want := range map[string]string{":0": `"127.0.0.1:0"`, "0.0.0.0:0": `"127.0.0.1:0"`, "[::]:0": `"127.0.0.1:0"`, "": `"127.0.0.1:7946"`} {
		_, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Listen: listen})
		if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("Start with Listen %q = %v, want an ErrConfig with %s", listen, err, want)
		}
	}
}
