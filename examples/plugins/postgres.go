package main

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/jackc/pgx/v5"
)

// Postgres returns a broker on PostgreSQL's NOTIFY for [msgtransport.Listen]. All nodes must use the same database, on the
// primary. Each node opens two connections, because one that waits for notifications cannot run a query. LISTEN needs a
// session of its own, so it does not work through a pooler in transaction mode.
//
// A notification holds less than 8,000 bytes of text, so a message has at most 5,997 bytes, which are 7,996 in base64.
func Postgres(config *pgx.ConnConfig, cluster string) msgtransport.Broker {
	return msgtransport.Broker{MaxMessage: 5997, Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		listener, err := pgx.ConnectConfig(ctx, config)
		if err != nil {
			return nil, err
		}
		c := postgresConn{ctx: ctx, cluster: cluster}
		if _, err = listener.Exec(ctx, "LISTEN "+c.channel(inbox)); err == nil {
			c.notifier, err = pgx.ConnectConfig(ctx, config)
		}
		if err != nil {
			listener.Close(ctx)
			return nil, err
		}

		go func() {
			defer listener.Close(ctx)
			for {
				n, err := listener.WaitForNotification(ctx)
				if err != nil {
					return
				}
				// Only another program sends invalid base64, and msgtransport ignores the messages of other programs.
				message, _ := base64.StdEncoding.DecodeString(n.Payload)
				deliver(message)
			}
		}()
		return c, nil
	}}
}

type postgresConn struct {
	ctx      context.Context // canceled when msgtransport no longer needs the connection
	notifier *pgx.Conn
	cluster  string
}

// channel returns the channel of an inbox. The name is a hash, because PostgreSQL allows only 63 bytes.
func (c postgresConn) channel(inbox string) string {
	return fmt.Sprintf("grapevine_%.20x", sha256.Sum256([]byte(c.cluster+"/"+inbox)))
}

func (c postgresConn) Publish(inbox string, message []byte) error {
	_, err := c.notifier.Exec(c.ctx, "SELECT pg_notify($1, $2)", c.channel(inbox), base64.StdEncoding.EncodeToString(message))
	return err
}

// Close closes the socket, because Publish may still be using the notifier, which is not safe for concurrent use.
func (c postgresConn) Close() error { return c.notifier.PgConn().Conn().Close() }
