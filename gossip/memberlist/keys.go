package memberlist

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// keyPoll is how often an idle bridge reads the application's keyring, which does not report changes.
const keyPoll = time.Second

var (
	errKeyAdded = errors.New("the keyring has received its first key, but the Grapevine node started without encryption")

	// errOpen is the reason for which a bridge withholds its node from the application.
	errOpen = errors.New("anyone who can connect could read and write all entries, because this member accepts plaintext, and " +
		"has its own Transport or a BindAddr that is not a loopback IP address: give memberlist's Config a SecretKey, and leave " +
		"GossipVerifyIncoming on; or, if you trust everyone on the network, call memberlist.CreateWithOptions(conf, " +
		"&memberlist.Options{Configure: func(c *grapevine.Config) { c.AllowPlaintext = true }})")
)

// keys mirrors the application's keyring in Grapevine's. It is safe for concurrent use.
type keys struct {
	conf *Config
	ring *transport.Keyring // nil if there was no key at the start

	mu      sync.Mutex // guards current, and orders the changes of ring
	current [][]byte
}

// installSecretKey makes conf.SecretKey the primary key of conf.Keyring, where applications expect to find it.
func installSecretKey(conf *Config) error {
	if len(conf.SecretKey) == 0 {
		return nil
	}
	if err := ValidateKey(conf.SecretKey); err != nil {
		return err
	}
	if conf.Keyring == nil {
		conf.Keyring = new(Keyring)
	}
	return errors.Join(conf.Keyring.AddKey(conf.SecretKey), conf.Keyring.UseKey(conf.SecretKey))
}

func newKeys(conf *Config) (k *keys, err error) {
	k = &keys{conf: conf}
	if conf.EncryptionEnabled() {
		k.current = slices.Clone(conf.Keyring.GetKeys())
		if k.ring, err = transport.NewKeyring(k.current...); err != nil {
			return nil, fmt.Errorf("Config.Keyring: %w", err)
		}
	}
	return k, nil
}

// secure adds the keys to opts. A link carries data both ways, so it may be in plaintext only if memberlist would both
// send and accept plaintext. Without keys, memberlist admits everyone on the same port, and so does the bridge. It then
// carries only what memberlist would, unless the application has accepted the risk; see session.isWithheld.
//
// If needsKey is set, a bridge with a key has no plaintext links at all. A peer that requires the key cannot tell that the
// bridge would relay its entries over them.
func (k *keys) secure(opts *streamtransport.Options, needsKey bool) {
	opts.AllowPlaintext = true
	if k.ring != nil {
		opts.TLS, opts.AllowPlaintext = k.ring.TLS(), !needsKey && !k.conf.GossipVerifyIncoming && !k.conf.GossipVerifyOutgoing
	}
}

// update applies the changes of the application's keyring, and closes the links that use a removed key. After an error,
// Grapevine is less secure than memberlist, and must not be used.
func (k *keys) update() error {
	if !k.conf.EncryptionEnabled() {
		return nil
	}
	if k.ring == nil {
		return errKeyAdded
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	latest := slices.Clone(k.conf.Keyring.GetKeys())
	if slices.EqualFunc(latest, k.current, bytes.Equal) {
		return nil
	}
	if err := k.ring.Set(latest...); err != nil {
		return fmt.Errorf("Config.Keyring: %w", err)
	}
	k.current = latest
	k.ring.CloseRemoved()
	return nil
}
