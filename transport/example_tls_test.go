package transport_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// This example creates a transport that accepts only peers with a certificate from its CA. Package grpctransport
// has the same TLS option.
func ExampleLoadTLS() {
	defer saveFiles()() // writes ca.pem, node.pem and node.key to the working directory
	address := "127.0.0.1:0"

	secure, err := transport.LoadTLS("ca.pem", "node.pem", "node.key")
	if err != nil {
		log.Fatal(err)
	}
	t, err := streamtransport.Listen(address, &streamtransport.Options{TLS: secure})
	if err != nil {
		log.Fatal(err)
	}

	defer t.Close()
	link, err := t.Dial(context.Background(), t.Addr()) // dials itself, because this example has no other node
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("linked to", link.Peer().Identity)
	// Output: linked to node-1
}

// This example creates a transport that accepts only peers with one of its shared keys. Package grpctransport has
// the same TLS option.
func ExampleKeyring() {
	key, next := make([]byte, 32), make([]byte, 32) // in a real cluster, all nodes load the same keys
	rand.Read(key)
	rand.Read(next)
	address := "127.0.0.1:0"

	keys, err := transport.NewKeyring(key)
	if err != nil {
		log.Fatal(err)
	}
	t, err := streamtransport.Listen(address, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		log.Fatal(err)
	}
	defer t.Close()

	// Later, without a restart, the node also accepts peers that use the next key.
	if err := keys.Set(key, next); err != nil {
		log.Fatal(err)
	}

	link, err := t.Dial(context.Background(), t.Addr()) // dials itself, because this example has no other node
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("linked:", link.Peer().Addr == t.Addr())
	// Output: linked: true
}

// exampleTB lets an example issue certificates.
type exampleTB struct{ testing.TB }

func (exampleTB) Helper()           {}
func (exampleTB) Fatal(args ...any) { log.Fatal(args...) }

// saveFiles changes to a temporary directory and writes certificate files to it. The returned function removes the
// directory.
func saveFiles() func() {
	before, err := os.Getwd()
	if err != nil {
		log.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "tls")
	if err != nil {
		log.Fatal(err)
	}
	testca.New(exampleTB{}).Save(exampleTB{}, dir, testca.Named("node-1"))
	if err := os.Chdir(dir); err != nil {
		log.Fatal(err)
	}
	return func() {
		if err := os.Chdir(before); err != nil {
			log.Fatal(err)
		}
		os.RemoveAll(dir)
	}
}
