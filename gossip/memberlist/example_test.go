package memberlist_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
)

// Two bridges join as memberlist's members do, and can then also share keys.
func Example() {
	start := func(name string) *memberlist.Memberlist {
		conf := memberlist.DefaultLANConfig()
		conf.Name, conf.BindAddr, conf.BindPort, conf.LogOutput = name, "127.0.0.1", 0, io.Discard
		list, err := memberlist.Create(conf)
		if err != nil {
			log.Fatal(err)
		}
		return list
	}
	a, b := start("a"), start("b")
	defer a.Shutdown()
	defer b.Shutdown()
	if _, err := b.Join([]string{a.LocalNode().Address()}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(b.NumMembers(), "members")

	ctx := context.Background()
	if err := a.Grapevine().Put(ctx, "flag:dark-mode", []byte("on"), nil); err != nil {
		log.Fatal(err)
	}
	info, err := b.Grapevine().WaitFor(ctx, "flag:dark-mode", nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(info.Value))
	// Output:
	// 2 members
	// on
}

// On a network that it trusts, a program can use the node of a bridge that has no key.
func ExampleMemberlist_Grapevine() {
	conf := memberlist.DefaultLANConfig()
	list, err := memberlist.CreateWithOptions(conf, &memberlist.Options{
		Configure: func(c *grapevine.Config) { c.AllowPlaintext = true },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer list.Shutdown()
	if node := list.Grapevine(); node != nil { // nil after a rollback with GRAPEVINE_MODE
		fmt.Println(len(node.Members()), "member")
	}
}

// An update is a broadcast that each member changes before it rebroadcasts it.
type update struct {
	Origin, Key, Value string
	Version, Hops      int
}

// The ID of a broadcast leaves out the count of hops, so the bridge recognizes the rebroadcast copies.
func ExampleOptions_broadcastID() {
	conf := memberlist.DefaultLANConfig()
	conf.Name, conf.BindAddr, conf.BindPort, conf.LogOutput = "a", "127.0.0.1", 0, io.Discard
	list, err := memberlist.CreateWithOptions(conf, &memberlist.Options{
		BroadcastID: func(msg []byte) string {
			var u update
			if json.Unmarshal(msg, &u) != nil {
				return "" // a direct message, for example
			}
			return fmt.Sprint(u.Origin, " ", u.Key, " ", u.Version) // not the fields that a relay changes
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer list.Shutdown()
	fmt.Println(list.NumMembers(), "member")
	// Output: 1 member
}

// A program that has dropped memberlist joins the bridges with the settings that it had as a bridge.
func Example_native() {
	ctx := context.Background()
	label, name, seeds, meta := "shop", "web-1", []string{"web.internal"}, []byte("role=web")
	secretKey, err := os.ReadFile("gossip.key")
	if err != nil {
		log.Fatal(err)
	}
	node, err := grapevine.Start(ctx, grapevine.Config{
		Cluster: strings.TrimSuffix("memberlist:"+label, ":"), // just "memberlist" if there is no label
		Name:    name,
		Listen:  ":7946",
		Seeds:   seeds,
		Meta:    meta,
		Keys:    [][]byte{secretKey}, // if there is no SecretKey, set AllowPlaintext instead
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	if err := node.Publish(ctx, "memberlist", []byte("a broadcast"), nil); err != nil {
		log.Print(err)
	}
}
