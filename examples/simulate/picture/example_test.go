package picture_test

import (
	"bytes"
	"fmt"

	"github.com/grapevine-go/grapevine/examples/simulate/picture"
)

// Record a cluster of ten nodes, and render it as a web page.
func Example() {
	film, err := picture.Record(picture.Options{Nodes: 10, Seed: 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	var page bytes.Buffer
	if err := picture.Page(&page, film); err != nil {
		fmt.Println(err)
	}
	for _, s := range film.Scenes {
		fmt.Println(s.Name)
	}
	// Output:
	// The cluster forms
	// An update spreads
	// A node dies
	// A partition
	// The partition heals
}
