package main

import (
	"context"
	"fmt"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// MQTT returns an MQTT broker for [msgtransport.Listen]. Each node subscribes to the topic grapevine/CLUSTER/INBOX, so the
// name of the cluster must not contain the wildcards '+' and '#'. If opts has a client ID, each node needs its own.
//
// Messages have QoS 0, because msgtransport retransmits those that are lost.
func MQTT(opts *mqtt.ClientOptions, cluster string) msgtransport.Broker {
	options := *opts
	// Version 4 is MQTT 3.1.1. A fallback to 3.1 would report a wrong password as a rejected client ID.
	options.SetAutoReconnect(false).SetProtocolVersion(4)
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		c := mqttConn{ctx: ctx, client: mqtt.NewClient(&options), prefix: "grapevine/" + cluster + "/"}
		if err := c.open(c.prefix+inbox, deliver); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}}
}

type mqttConn struct {
	ctx    context.Context // canceled when msgtransport no longer needs the connection
	client mqtt.Client
	prefix string
}

// open connects to the broker, and subscribes to topic.
func (c mqttConn) open(topic string, deliver func([]byte)) error {
	if err := c.wait(c.client.Connect()); err != nil {
		return err
	}
	token := c.client.Subscribe(topic, 0, func(_ mqtt.Client, m mqtt.Message) { deliver(m.Payload()) })
	err := c.wait(token)
	if err == nil && token.(*mqtt.SubscribeToken).Result()[topic] == 0x80 { // the client reports no error for this code
		return fmt.Errorf("the subscription to %s was refused", topic)
	}
	return err
}

func (c mqttConn) Publish(inbox string, message []byte) error {
	return c.wait(c.client.Publish(c.prefix+inbox, 0, false, message))
}

func (c mqttConn) Close() error {
	c.client.Disconnect(100) // waits for at most 100 ms
	return nil
}

// wait returns the result of an operation, or abandons the operation when the context is canceled.
func (c mqttConn) wait(token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}
