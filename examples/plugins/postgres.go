package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// These are the default and the limit of the time for each host, and for each IP address of a name. The client sets
	// no limit, so a first host that does not respond would use up the 30 seconds of every call of Connect.
	postgresHostTimeout    = 5 * time.Second
	postgresMaxHostTimeout = 10 * time.Second

	// postgresQueue is the number of messages that can wait for the next statement. Publish blocks while the queue is full.
	postgresQueue = 256
)

// Postgres returns a broker on PostgreSQL's NOTIFY for [msgtransport.Listen]. All nodes must use the same database. Each
// node opens two connections, because one that waits for notifications cannot run a query. LISTEN needs a session of its
// own, so it does not work through a pooler in transaction mode.
//
// Notifications do not leave their server, so all nodes must be on the primary. A node uses the first host of config that
// is not read-only, and leaves a host that becomes read-only.
//
// A notification holds less than 8,000 bytes of text, so a message has at most 5,997 bytes, which are 7,996 in base64.
func Postgres(config *pgx.ConnConfig, cluster string) msgtransport.Broker {
	config = config.Copy()
	config.ConnectTimeout = min(cmp.Or(config.ConnectTimeout, postgresHostTimeout), postgresMaxHostTimeout)
	return msgtransport.Broker{MaxMessage: 5997, Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		c := &postgresConn{cluster: cluster, queue: make(chan postgresMessage, postgresQueue)}
		c.ctx, c.fail = context.WithCancelCause(ctx)
		if err := c.open(config, inbox, deliver); err != nil {
			c.Close()
			// An unescaped special character makes the client take a part of the password for the user, the host or the
			// database, all of which err quotes.
			if regexp.MustCompile(`(?s)^postgres(ql)?://.*[@/?].*@`).MatchString(config.ConnString()) {
				return nil, errors.New("the details are hidden, because the URL has an ambiguous '@': percent-encode special characters")
			}
			// Likewise, an '&' in the parameter "password" turns the rest into a setting, which the server does not know.
			if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == "42704" && strings.Contains(config.ConnString(), "password=") {
				return nil, errors.New("the server does not know a parameter of the URL: correct it, or percent-encode the '&' in the password")
			}
			return nil, err
		}
		return c, nil
	}}
}

type postgresConn struct {
	cluster string
	queue   chan postgresMessage

	ctx  context.Context // canceled when the connection fails or closes, with the first error as its cause
	fail context.CancelCauseFunc
}

type postgresMessage struct{ channel, payload string }

// open opens both sessions, and starts their goroutines. It connects concurrently, because each session has to wait for
// the hosts that do not respond.
func (c *postgresConn) open(config *pgx.ConnConfig, inbox string, deliver func([]byte)) error {
	listening := config.Copy()
	listening.OnNotification = func(_ *pgconn.PgConn, n *pgconn.Notification) {
		// Only another program sends invalid base64, and msgtransport ignores the messages of other programs.
		message, _ := base64.StdEncoding.DecodeString(n.Payload)
		deliver(message)
	}
	var listenErr, notifyErr error
	var wg sync.WaitGroup
	wg.Go(func() { listenErr = c.startSession(listening, "LISTEN "+c.channel(inbox), c.receive) })
	wg.Go(func() { notifyErr = c.startSession(config.Copy(), "", c.send) })
	wg.Wait()
	return cmp.Or(listenErr, notifyErr)
}

// startSession connects to the first host that accepts the statement setup, if any, and is not read-only. It then calls
// run on a new goroutine, whose error closes the connection. It modifies config.
func (c *postgresConn) startSession(config *pgx.ConnConfig, setup string, run func(*pgx.Conn) error) error {
	validate := config.ValidateConnect
	// The client calls this function within the timeout of a host, and tries the next host after an error.
	config.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		if setup != "" {
			if err := conn.Exec(ctx, setup).Close(); err != nil {
				return err
			}
		}
		if err := pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, conn); err != nil || validate == nil {
			return err
		}
		return validate(ctx, conn)
	}
	conn, err := pgx.ConnectConfig(c.ctx, config)
	if err != nil {
		return err
	}
	// This closes only the socket, because run may still be using conn, which is not safe for concurrent use.
	socket := conn.PgConn().Conn()
	context.AfterFunc(c.ctx, func() { socket.Close() })
	go func() { c.fail(run(conn)) }()
	return nil
}

// channel returns the channel of an inbox. The name is a hash, because PostgreSQL allows only 63 bytes.
func (c *postgresConn) channel(inbox string) string {
	return fmt.Sprintf("grapevine_%.20x", sha256.Sum256([]byte(c.cluster+"/"+inbox)))
}

// receive lets the client call OnNotification until the first error.
func (c *postgresConn) receive(conn *pgx.Conn) error {
	for {
		if err := conn.PgConn().WaitForNotification(c.ctx); err != nil {
			return fmt.Errorf("the subscription has ended: %w", err)
		}
	}
}

// Publish only queues the message. If it waited for the reply, a node could send only one message in each round trip.
func (c *postgresConn) Publish(inbox string, message []byte) error {
	select {
	case c.queue <- postgresMessage{channel: c.channel(inbox), payload: base64.StdEncoding.EncodeToString(message)}:
	case <-c.ctx.Done():
	}
	return context.Cause(c.ctx)
}

// notifySQL sends notifications, and reports whether the server is read-only. A switchover can make the old primary
// read-only without ending its sessions. NOTIFY still works there, but does not reach the nodes on the new primary.
const notifySQL = `
SELECT current_setting('transaction_read_only')::boolean, count(pg_notify(channel, payload))
FROM unnest($1::text[], $2::text[]) AS messages (channel, payload)`

// send publishes all waiting messages in each round trip, until the first error.
func (c *postgresConn) send(conn *pgx.Conn) error {
	for {
		select {
		case m := <-c.queue:
			channels, payloads := []string{m.channel}, []string{m.payload}
			for range len(c.queue) {
				m = <-c.queue
				channels, payloads = append(channels, m.channel), append(payloads, m.payload)
			}
			var isReadOnly bool
			if err := conn.QueryRow(c.ctx, notifySQL, channels, payloads).Scan(&isReadOnly, nil); err != nil {
				return err
			}
			if isReadOnly {
				return errors.New("the server has become read-only, so it is no longer the primary")
			}
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
}

// Close ends both sessions.
func (c *postgresConn) Close() error {
	c.fail(net.ErrClosed)
	return nil
}
