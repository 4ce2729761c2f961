package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// mqttHostTimeout is how long each of several servers may take to accept the connection, and again to accept the subscription.
// The client's default is 30 seconds, so a first server that does not respond would use up the time of every call of Connect.
const mqttHostTimeout = 5 * time.Second

var errMQTTTimeout = fmt.Errorf("no response within %v", mqttHostTimeout)

// MQTT returns an MQTT broker for [msgtransport.Listen]. Each node subscribes to the topic grapevine/CLUSTER/INBOX.
//
// The name of the cluster must be valid in a topic, and so must be UTF-8 without '+', '#' and control characters. It must not
// contain '/' either, because the permissions for one cluster would then cover another.
//
// Leave the client ID of opts empty, so that the server assigns one to each connection. With the seed "*", a node may open
// a second connection, for the inbox "_any_", and the server closes the older of two connections that have the same ID. A
// node with a fixed ID then reconnects, logs "cannot listen for other nodes on the broker", and joins only through a named
// seed or a node that does listen. If the server requires IDs, wrap Connect so that it calls MQTT with an ID made of the
// node's name and the inbox. Two nodes must never share an ID.
//
// A node uses the first server of opts that accepts its subscription. Nodes can end up on different servers, so the
// servers must pass messages to each other, as in a clustered broker.
//
// Messages have QoS 0, because msgtransport retransmits those that are lost.
func MQTT(opts *mqtt.ClientOptions, cluster string) msgtransport.Broker {
	options := *opts
	// msgtransport reconnects. The client's own attempts would hide the server's reason for a refusal.
	options.SetAutoReconnect(false).SetConnectRetry(false)
	// Version 4 is MQTT 3.1.1. A fallback to 3.1 would report a wrong password as a rejected client ID.
	options.SetProtocolVersion(4)
	options.Store = nil // calls of Connect overlap, so each client needs its own

	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		if strings.ContainsAny(cluster, "/+#") || strings.ContainsFunc(cluster, unicode.IsControl) || !utf8.ValidString(cluster) {
			return nil, fmt.Errorf("the cluster name %q must be one level of a topic: UTF-8 without '/', '+', '#' and control characters", cluster)
		}
		servers := mqttServers(ctx, options)
		if len(servers) == 0 { // AddBroker ignores a URL that it cannot parse
			return nil, errors.New("the MQTT options have no valid URL of a broker")
		}
		// The client could try the servers itself, but would report only the last error, and would not stop when ctx is canceled.
		var errs []error
		allTimedOut := true
		for i, server := range servers {
			// If no server has responded in time, they may all be distant, so the last one gets the rest of the call.
			hasTimeout := i < len(servers)-1 || !allTimedOut
			c := &mqttConn{prefix: "grapevine/" + cluster + "/"}
			err := c.open(ctx, server, c.prefix+inbox, deliver, hasTimeout)
			if err == nil {
				return c, nil
			}
			c.Close()
			allTimedOut = allTimedOut && errors.Is(err, errMQTTTimeout)
			errs = append(errs, mqttError(server.Servers[0], err))
			if ctx.Err() != nil {
				break
			}
		}
		return nil, errors.Join(errs...)
	}}
}

// mqttServers returns the options for each server. A name with several IP addresses counts as several servers, because
// the client would always use the first one that accepts a connection, even if that server hangs.
func mqttServers(ctx context.Context, options mqtt.ClientOptions) (servers []mqtt.ClientOptions) {
	resolver := cmp.Or(cmp.Or(options.Dialer, new(net.Dialer)).Resolver, net.DefaultResolver)
	for _, u := range options.Servers {
		server := options
		server.Servers = []*url.URL{u}
		var ips []string
		needsName := slices.Contains([]string{"ws", "wss", "unix"}, u.Scheme) || options.CustomOpenConnectionFn != nil ||
			options.OnConnectAttempt != nil // may replace the TLS configuration
		if !needsName {
			ips = mqttAddresses(ctx, resolver, u.Hostname())
		}
		if len(ips) <= 1 {
			servers = append(servers, server)
			continue
		}
		server.TLSConfig = cmp.Or(options.TLSConfig, new(tls.Config)).Clone() // has no effect on a scheme without TLS
		server.TLSConfig.ServerName = cmp.Or(server.TLSConfig.ServerName, u.Hostname())
		for _, ip := range ips {
			resolved := *u
			resolved.Host = net.JoinHostPort(ip, u.Port())
			server.Servers = []*url.URL{&resolved}
			servers = append(servers, server)
		}
	}
	return servers
}

// mqttAddresses returns the IP addresses of host, or nil if it cannot find them within a second. The client then tries the name
// itself, and reports why that fails. IPv4 comes first, because a network that silently drops IPv6 is common.
func mqttAddresses(ctx context.Context, resolver *net.Resolver, host string) []string {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the name of a spare host must not hold up the first
	defer cancel()
	ips, _ := resolver.LookupHost(ctx, host)
	slices.SortStableFunc(ips, func(a, b string) int { return min(strings.Count(a, ":"), 1) - min(strings.Count(b, ":"), 1) })
	return ips
}

// mqttError adds the server's address to err. An unescaped '/', '?' or '#' ends a password early, and its start is then
// taken for the port. The error for such a URL has neither the address nor err, which may quote the address.
func mqttError(u *url.URL, err error) error {
	if strings.Contains(u.Opaque+u.EscapedPath()+u.RawQuery+u.EscapedFragment(), "@") {
		return errors.New("the details are hidden, because the URL has an ambiguous '@': percent-encode special characters")
	}
	return fmt.Errorf("%s: %w", cmp.Or(u.Host, u.Path), err)
}

type mqttConn struct {
	client mqtt.Client
	prefix string

	ctx  context.Context // canceled when the connection fails or closes, with the first error as its cause
	fail context.CancelCauseFunc
}

// open connects to the only server of options, and subscribes to topic.
func (c *mqttConn) open(ctx context.Context, options mqtt.ClientOptions, topic string, deliver func([]byte), hasTimeout bool) error {
	c.ctx, c.fail = context.WithCancelCause(ctx)
	step := func(token mqtt.Token) error {
		if hasTimeout {
			timer := time.AfterFunc(mqttHostTimeout, func() { c.fail(errMQTTTimeout) })
			defer timer.Stop()
		}
		return c.wait(token)
	}
	if hasTimeout {
		// The client cannot be interrupted while it connects, so only its own timeout releases the socket.
		dialer := *cmp.Or(options.Dialer, new(net.Dialer)) // SetConnectTimeout would change the caller's
		options.SetDialer(&dialer).SetConnectTimeout(mqttHostTimeout + time.Second)
	}
	onLost := options.OnConnectionLost
	options.SetConnectionLostHandler(func(client mqtt.Client, err error) {
		c.fail(fmt.Errorf("the connection was lost: %w", err)) // in MQTT 3.1.1, a server cannot say why it disconnects
		if onLost != nil {
			onLost(client, err)
		}
	})
	c.client = mqtt.NewClient(&options)

	if err := step(c.client.Connect()); err != nil {
		return err
	}
	token := c.client.Subscribe(topic, 0, func(_ mqtt.Client, m mqtt.Message) { deliver(m.Payload()) })
	err := step(token)
	if err == nil && token.(*mqtt.SubscribeToken).Result()[topic] == 0x80 { // the client reports no error for this code
		return fmt.Errorf("the subscription to %s was refused", topic)
	}
	return err
}

// Publish waits until the message has been written to the socket. With QoS 0, the server sends no reply.
func (c *mqttConn) Publish(inbox string, message []byte) error {
	err := c.wait(c.client.Publish(c.prefix+inbox, 0, false, message))
	if err != nil && !c.client.IsConnectionOpen() {
		// The client says only "not Connected", and passes the reason to the handler a moment later.
		select {
		case <-c.ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return cmp.Or(context.Cause(c.ctx), err)
}

func (c *mqttConn) Close() error {
	c.fail(net.ErrClosed)
	c.client.Disconnect(100) // waits for at most 100 ms
	return nil
}

// wait returns the result of an operation, or abandons the operation when the connection fails or closes.
func (c *mqttConn) wait(token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}
