package gossiptest_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// The connection of one process loses the response to each write. Another process still finds the value.
func ExampleDatabase() {
	ctx := context.Background()
	db := new(gossiptest.Database)
	faulty := db.Connect(nil, func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
		c.Apply()
		return gossiptest.StoreVerdict{Err: errors.New("connection reset")}
	})
	fmt.Println(faulty.Put(ctx, "order/1", []byte("paid")))

	value, err := db.Connect(nil, nil).Get(ctx, "order/1")
	fmt.Println(string(value), err)
	// Output:
	// put "order/1": connection reset
	// paid <nil>
}
