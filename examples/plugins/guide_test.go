package main

// This file has a short adapter, to which docs/plugins.md links. TestFailover runs it through some of its cases.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/redis/go-redis/v9"
)

// nearbyRedis returns a broker on the first primary among hosts. Each node subscribes to grapevine:CLUSTER:INBOX.
func nearbyRedis(opts redis.Options, cluster string, hosts []string) msgtransport.Broker {
	opts.MaxRetries, opts.DialerRetries = -1, 1 // msgtransport retransmits and reconnects
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		if strings.ContainsAny(cluster, ":*?") { // the permissions for one cluster would cover another
			return nil, fmt.Errorf("the cluster name %q must not contain ':', '*' or '?'", cluster)
		}
		var errs []error
		for _, host := range hosts {
			server := opts
			server.Addr = host
			c := &nearbyConn{client: redis.NewClient(&server), prefix: "grapevine:" + cluster + ":", inbox: inbox}
			c.ctx, c.fail = context.WithCancelCause(ctx)
			subscribed := make(chan struct{})
			go func() { c.fail(c.receive(subscribed, deliver)) }()
			select {
			case <-subscribed:
				return c, nil
			case <-c.ctx.Done():
			case <-time.After(5 * time.Second): // leaves time for the other hosts
				c.fail(errors.New("no response within 5s"))
			}
			c.Close()
			errs = append(errs, fmt.Errorf("%s: %w", host, context.Cause(c.ctx)))
		}
		return nil, errors.Join(errs...)
	}}
}

type nearbyConn struct {
	client        *redis.Client
	prefix, inbox string
	ctx           context.Context // canceled when the connection closes, with the reason as its cause
	fail          context.CancelCauseFunc
}

// receive subscribes, and delivers messages until the first error.
func (c *nearbyConn) receive(subscribed chan<- struct{}, deliver func([]byte)) error {
	if err := c.checkRole(); err != nil {
		return err
	}
	sub := c.client.Subscribe(c.ctx, c.prefix+c.inbox)
	defer sub.Close()
	if _, err := sub.Receive(c.ctx); err != nil { // the confirmation or the refusal
		return err
	}
	close(subscribed)
	for {
		m, err := sub.ReceiveMessage(c.ctx)
		if err != nil {
			return fmt.Errorf("the subscription has ended: %w", err)
		}
		deliver([]byte(m.Payload))
	}
}

// checkRole fails on a replica, which accepts PUBLISH but keeps the message to itself.
func (c *nearbyConn) checkRole() error {
	hello := redis.NewMapStringInterfaceCmd(c.ctx, "HELLO")
	c.client.Process(c.ctx, hello)
	if role := hello.Val()["role"]; role == "replica" || role == "slave" { // Dragonfly uses the second word
		return errors.New("the server is a replica")
	}
	return hello.Err()
}

func (c *nearbyConn) Publish(inbox string, message []byte) error {
	err := c.client.Publish(c.ctx, c.prefix+inbox, message).Err()
	if err == nil && inbox == c.inbox { // msgtransport tests the connection in this way every 20 seconds
		err = c.checkRole()
	}
	return cmp.Or(context.Cause(c.ctx), err)
}

// Close also ends the subscription.
func (c *nearbyConn) Close() error { return c.client.Close() }
