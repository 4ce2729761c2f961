// Command service is the cluster on which .ci/tools/page tests metadata, calls and topics in a browser. Wherever a
// program or a peer can choose a text, it uses markup. It prints the URL of the first node's page.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/inspect"
)

const method = `<img src=x onerror=alert("method")>`

func main() {
	ctx := context.Background()
	var broken atomic.Bool
	var requests atomic.Int64
	handle := func(context.Context, calls.Caller, []byte) ([]byte, error) {
		if requests.Add(1)%12 == 0 && broken.Load() {
			return nil, errors.New(`</td><script>alert("error")</script>`)
		}
		return nil, nil
	}
	longName := strings.Repeat("m", calls.MaxName)
	var nodes []*grapevine.Node
	var seeds []string
	for _, member := range []struct {
		name string
		meta []byte
	}{
		{"plain", []byte(`{"role":"cache"}`)},
		{"markup", []byte(`"></bdi><img src=x onerror=alert("meta")>`)},
		{"long", append(bytes.Repeat([]byte("x"), gossip.MaxMeta-7), "the end"...)},
		{"binary", append(bytes.Repeat([]byte{0xff}, gossip.MaxMeta-5), "<img>"...)},
	} {
		n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "page", Name: member.name, Meta: member.meta,
			Zone: "australia-southeast1-" + member.name[:1], Listen: "127.0.0.1:0", Seeds: seeds, Setup: func(n *grapevine.Node) error {
				return errors.Join(n.Handle(method, handle, nil), n.Handle(longName, handle, nil))
			}})
		check(err)
		nodes, seeds = append(nodes, n), append(seeds, n.Addr())
	}
	first, second := nodes[0], nodes[1]
	_, err := first.Subscribe(ctx, "cache/flush", nil)
	check(err)
	check(second.Publish(ctx, "cache/flush", nil, nil))
	check(second.Publish(ctx, strings.Repeat("t", events.MaxTopicName), nil, nil))
	// The name of a topic cannot contain markup, but a peer can write a key that looks as if it did.
	check(second.Put(ctx, events.KeyPrefix+`<img src=x onerror=alert("topic")>:1:0`, nil, nil))
	go func() {
		for range time.Tick(10 * time.Millisecond) {
			_, _ = first.Call(ctx, second.GetNodeID(), method, nil) // the page reports the errors
		}
	}()

	mux := http.NewServeMux()
	mux.Handle("/", inspect.Handler(first.Gossip, &inspect.Options{Private: true}))
	mux.HandleFunc("POST /break", func(http.ResponseWriter, *http.Request) {
		broken.Store(true)
		check(second.SetMeta([]byte(`<script>alert("update")</script>`)))
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	fmt.Printf("http://%s/\n", l.Addr())
	check(http.Serve(l, mux))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
