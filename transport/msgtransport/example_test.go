package msgtransport_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A hub stands in for a broker. It maps each inbox to the function that delivers to it.
type hub struct{ inboxes sync.Map }

func (h *hub) Connect(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	h.inboxes.Store(inbox, deliver)
	return h, nil
}

func (h *hub) Publish(inbox string, message []byte) error {
	if deliver, ok := h.inboxes.Load(inbox); ok {
		deliver.(func([]byte))(message)
	}
	return nil
}

func (h *hub) Close() error { return nil }

// start starts a node whose links pass through the broker, encrypted with a key that all nodes share.
func start(ctx context.Context, broker msgtransport.Broker, key []byte, name string) (*grapevine.Node, error) {
	keys, err := transport.NewKeyring(key)
	if err != nil {
		return nil, err
	}
	tr, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", name), broker, &streamtransport.Options{TLS: keys.TLS()})
	if err != nil {
		return nil, err
	}
	return grapevine.Start(ctx, grapevine.Config{
		Cluster:   "demo",
		Name:      name,
		Transport: tr,                          // the node closes it
		Seeds:     []string{"broker:*"},        // any other node on the broker
		Setup:     (*grapevine.Node).Bootstrap, // the data can be rebuilt, so the first node need not wait for an operator
	})
}

func Example() {
	ctx := context.Background()
	broker := msgtransport.Broker{Connect: new(hub).Connect}
	key := []byte("use 32 bytes from crypto/rand...")

	first, err := start(ctx, broker, key, "node-1") // waits five seconds for other nodes
	if err != nil {
		log.Fatal(err)
	}
	defer first.Close()
	second, err := start(ctx, broker, key, "node-2")
	if err != nil {
		log.Fatal(err)
	}
	defer second.Close()

	if err := first.Put(ctx, "greeting", []byte("hello"), nil); err != nil {
		log.Fatal(err)
	}
	info, err := second.WaitFor(ctx, "greeting", nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", info.Value)
	// Output: hello
}
