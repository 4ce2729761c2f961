package gossiptest_test

import (
	"fmt"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// One line starts a gossip node for a test. The node stops when the test ends.
func ExampleNewNode() {
	t := &exampleT{} // in a real test, use the *testing.T
	defer t.end()

	g := gossiptest.NewNode(t, nil)
	if err := g.AddInfo("feature:dark-mode", []byte("on"), 0); err != nil {
		t.Fatal(err)
	}
	val, err := g.GetInfo("feature:dark-mode")
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(string(val))
	// Output: on
}
