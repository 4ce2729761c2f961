package discoverytest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// notConnected is the error of Publish on a connection that the broker has ended.
const notConnected = "broker: not connected"

var errDenied = errors.New("broker: permission denied")

// quirks are the ways in which the permissions or the client library of a broker can get in the way.
type quirks struct {
	denied   string        // "publish" or "subscribe" if that is forbidden in the lobby
	isSilent bool          // whether Publish hides that a connection has been ended
	isSingle bool          // whether a connection ends the previous ones of its process, as with a fixed client ID
	endDelay time.Duration // how long that takes
}

// A client is the adapter of one process, which adds the quirks of the world to the kit's adapter.
type client struct {
	w    *world
	base msgtransport.Broker

	mu       sync.Mutex // guards the following fields
	open     []*conn    // the connections that the process has not closed
	connects int        // the calls of Connect for the process's own inbox
}

type conn struct {
	msgtransport.Conn
	client *client
}

func (c *client) connect(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	time.Sleep(3 * c.w.latency) // the handshakes
	if inbox != lobby {
		c.mu.Lock()
		c.connects++
		c.mu.Unlock()
	}
	q := c.w.quirks.Load()
	if inbox == lobby && q.denied == "subscribe" {
		return nil, errDenied
	}
	base, err := c.base.Connect(ctx, inbox, deliver)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if q.isSingle {
		for _, older := range c.open {
			time.AfterFunc(q.endDelay, func() { older.Conn.Close() })
		}
	}
	opened := &conn{base, c}
	c.open = append(c.open, opened)
	return opened, nil
}

// count returns the number of open connections, and of calls of Connect for the process's own inbox.
func (c *client) count() (open, connects int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open), c.connects
}

func (c *conn) Publish(inbox string, message []byte) error {
	q := c.client.w.quirks.Load()
	if inbox == lobby && q.denied == "publish" {
		return errDenied
	}
	err := c.Conn.Publish(inbox, message)
	if err != nil && q.isSilent && strings.Contains(err.Error(), notConnected) {
		return nil
	}
	return err
}

func (c *conn) Close() error {
	c.client.mu.Lock()
	c.client.open = slices.DeleteFunc(c.client.open, func(other *conn) bool { return other == c })
	c.client.mu.Unlock()
	return c.Conn.Close()
}
