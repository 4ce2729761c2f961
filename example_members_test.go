package grapevine_test

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine"
)

func Example_members() {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "demo", Name: "web-1",
		Listen: "127.0.0.1:0", Keys: [][]byte{[]byte("use 32 random bytes, kept secret")}, Meta: []byte("zone=a")})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	for _, m := range node.Members() {
		fmt.Println(m.Name, string(m.Meta())) // Output: web-1 zone=a
	}
}
