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
	// postgresQueue is the number of messages that can wait for the next statement. Publish blocks while the queue is full.
	postgresQueue = 256

	// postgresKeepaliveSQL makes the server end a session 25 seconds after its client has become unreachable. By default, the
	// session would count toward the limit of connections for two hours, and so could keep the node from reconnecting.
	postgresKeepaliveSQL = `SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3;
		SET tcp_user_timeout = '25s';`
)

// Postgres returns a broker on PostgreSQL's NOTIFY for [msgtransport.Listen]. All nodes must use the same database. Each
// node opens two connections, because one that waits for notifications cannot run a query. LISTEN needs a session of its
// own, so it does not work through a pooler in transaction mode.
//
// Notifications do not leave their server, so all nodes must be on the primary. A node uses the first host of config that
// is writable. If there is none, it uses a primary that is read-only, as a managed one is when its disk is nearly full.
//
// A notification holds less than 8,000 bytes of text, so a message has at most 5,997 bytes, which are 7,996 in base64.
func Postgres(config *pgx.ConnConfig, cluster string) msgtransport.Broker {
	config = config.Copy()
	limitPostgresHosts(&config.Config)
	return msgtransport.Broker{MaxMessage: 5997, Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		c := &postgresConn{cluster: cluster, queue: make(chan postgresMessage, postgresQueue), readOnly: make(chan time.Time, 1)}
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

// limitPostgresHosts keeps a host that does not respond from using up the 30 seconds of a call of Connect. Each IP address gets
// connect_timeout, or five seconds by default, but no more than leaves time for the last host.
func limitPostgresHosts(config *pgconn.Config) {
	names := map[string]bool{config.Host: true}
	spares := make(map[string]bool) // the client may list a host with and without TLS
	for _, host := range config.Fallbacks {
		if host.Host != config.Host || host.Port != config.Port {
			names[host.Host], spares[fmt.Sprint(host.Host, ":", host.Port)] = true, true
		}
	}
	limit := max(10*time.Second, 25*time.Second/time.Duration(max(1, len(spares))))
	config.ConnectTimeout = min(cmp.Or(config.ConnectTimeout, 5*time.Second), limit)

	// The client looks up all names before it tries the first host, and ConnectTimeout does not apply to the lookups. A lookup
	// therefore ends after a second, but only if another host has an address, because all lookups may be slow.
	lookup := config.LookupFunc
	config.LookupFunc = func(ctx context.Context, host string) ([]string, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		for other := range names {
			if other == host {
				continue
			}
			timer := time.AfterFunc(time.Second, func() {
				if strings.HasPrefix(other, "/") { // a Unix socket
					cancel()
				} else if _, err := lookup(ctx, other); err == nil {
					cancel()
				}
			})
			defer timer.Stop()
		}
		var ips []string
		done := make(chan error, 1)
		go func() { // Go's resolver waits for the name server even after ctx is canceled
			var err error
			ips, err = lookup(ctx, host)
			done <- err
		}()
		select {
		case err := <-done:
			if ctx.Err() == nil {
				return ips, err
			}
		case <-ctx.Done():
		}
		return []string{host}, nil // the dial looks it up again, within the time for that host
	}
}

type postgresConn struct {
	cluster  string
	queue    chan postgresMessage
	readOnly chan time.Time // receives the server's start time, which identifies it, while the server is read-only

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
	wg.Go(func() { listenErr = c.startSession(listening, "LISTEN "+c.channel(inbox)+";", c.receive) })
	wg.Go(func() { notifyErr = c.startSession(config, "", c.send) })
	go func() { c.fail(c.followPrimary(config)) }()
	wg.Wait()
	return cmp.Or(listenErr, notifyErr)
}

// connectPostgres opens a session on the first writable host that accepts the statements in setup, or else on a read-only primary.
func connectPostgres(ctx context.Context, config *pgx.ConnConfig, setup string) (*pgx.Conn, error) {
	validate := config.ValidateConnect
	config = config.Copy()
	// The client calls this function within the timeout of a host, and tries the next host after an error.
	config.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		results, err := conn.Exec(ctx, postgresKeepaliveSQL+setup+"SHOW transaction_read_only").ReadAll()
		if err != nil {
			return err
		}
		if validate != nil { // may be for target_session_attrs=read-write, which the URL has for the sake of a pool
			if err := validate(ctx, conn); err != nil && !errors.Is(err, pgconn.ErrReadOnlyConnection) {
				return err
			}
		}
		if string(results[len(results)-1].Rows[0][0]) == "off" {
			return nil
		}
		// This function accepts a standby, which is of no use here. For a primary it returns a NotPreferredError, which makes the
		// client come back to this host if it finds no other.
		return cmp.Or(pgconn.ValidateConnectTargetSessionAttrsPreferStandby(ctx, conn), pgconn.ErrStandbyConnection)
	}
	return pgx.ConnectConfig(ctx, config)
}

// startSession opens a session, and calls run on a new goroutine, whose error closes the connection.
func (c *postgresConn) startSession(config *pgx.ConnConfig, setup string, run func(*pgx.Conn) error) error {
	conn, err := connectPostgres(c.ctx, config, setup)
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

// notifySQL sends notifications, and reports whether the server is read-only, and when it has started.
const notifySQL = `
SELECT current_setting('transaction_read_only')::boolean, pg_postmaster_start_time(), count(pg_notify(channel, payload))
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
			var startedAt time.Time
			if err := conn.QueryRow(c.ctx, notifySQL, channels, payloads).Scan(&isReadOnly, &startedAt, nil); err != nil {
				return err
			}
			if isReadOnly && len(c.readOnly) == 0 {
				c.readOnly <- startedAt
			}
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
}

// followPrimary returns an error once the server is read-only and a new session leads to another one. A switchover can make the
// old primary read-only without ending its sessions. NOTIFY still works there, but does not reach the nodes on the new primary.
func (c *postgresConn) followPrimary(config *pgx.ConnConfig) error {
	for pause := time.Second; ; pause = min(2*pause, 10*time.Second) {
		select {
		case current := <-c.readOnly:
			if best, err := postgresStartTime(c.ctx, config); err == nil && !best.Equal(current) {
				return errors.New("the server is read-only, and another one is the primary")
			}
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
		select {
		case <-time.After(pause):
		case <-c.ctx.Done():
		}
	}
}

// postgresStartTime returns the start time of the server to which a new session leads.
func postgresStartTime(ctx context.Context, config *pgx.ConnConfig) (startedAt time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := connectPostgres(ctx, config, "")
	if err != nil {
		return time.Time{}, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx, "SELECT pg_postmaster_start_time()").Scan(&startedAt)
	return startedAt, err
}

// Close ends both sessions.
func (c *postgresConn) Close() error {
	c.fail(net.ErrClosed)
	return nil
}
