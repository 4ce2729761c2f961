package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// retention is how long every node holds a message. It lets a node catch up after a crash of the sender or a partition.
const retention = 30 * time.Second

// A broker is a centrifuge.Broker, and also the centrifuge.Controller that carries commands between the nodes.
type broker struct {
	cf      *centrifuge.Node
	node    *grapevine.Node
	handler centrifuge.BrokerEventHandler // set before the first subscription

	mu     sync.Mutex                    // guards topics
	topics map[string]context.CancelFunc // ends the subscription to each topic, which otherwise ends with the node
}

// A header is the first line of an event, and has one of its pointers set. A publication's data follows it without encoding.
type header struct {
	Publication *centrifuge.Publication `json:",omitempty"`
	Join, Leave *centrifuge.ClientInfo  `json:",omitempty"`
	UseDelta    bool                    `json:",omitempty"` // whether subscribers may get the publication as a delta
}

func channelTopic(channel string) string { return "centrifuge/" + url.QueryEscape(shorten(channel)) }

// controlTopic returns the topic of the commands for one centrifuge node, or for all if nodeID is empty.
func controlTopic(nodeID string) string { return "centrifuge-control/" + url.QueryEscape(nodeID) }

// Publish returns once a peer has the message, so that a crash of this node cannot lose a message that it has
// acknowledged. A node that is alone does not wait. After an error, subscribers may still receive the message.
func (b *broker) Publish(channel string, data []byte, o centrifuge.PublishOptions) (centrifuge.PublishResult, error) {
	if o.IdempotencyKey != "" || (o.HistorySize > 0 && o.HistoryTTL > 0) {
		return centrifuge.PublishResult{}, centrifuge.ErrorNotAvailable
	}
	replicas := 0
	if len(b.node.Members()) > 1 {
		replicas = 1
	}
	pub := &centrifuge.Publication{
		Info:    o.ClientInfo,
		Tags:    o.Tags,
		Key:     o.Key,
		Removed: o.Removed,
		Version: o.Version,
		Epoch:   o.Epoch,
		Time:    time.Now().UnixMilli(),
	}
	return centrifuge.PublishResult{}, b.send(channel, header{Publication: pub, UseDelta: o.UseDelta}, data, replicas)
}

func (b *broker) PublishJoin(channel string, info *centrifuge.ClientInfo) error {
	return b.send(channel, header{Join: info}, nil, 0)
}

func (b *broker) PublishLeave(channel string, info *centrifuge.ClientInfo) error {
	return b.send(channel, header{Leave: info}, nil, 0)
}

func (b *broker) PublishControl(data []byte, nodeID, _ string) error {
	return b.publish(controlTopic(nodeID), data, 0)
}

func (b *broker) send(channel string, h header, data []byte, replicas int) error {
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return b.publish(channelTopic(channel), slices.Concat(line, []byte("\n"), data), replicas)
}

func (b *broker) publish(topic string, payload []byte, replicas int) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return b.node.Publish(ctx, topic, payload, &events.Options{Retention: retention, Replicas: replicas})
}

func (b *broker) RegisterBrokerEventHandler(h centrifuge.BrokerEventHandler) error {
	b.handler = h
	return nil
}

func (b *broker) RegisterControlEventHandler(h centrifuge.ControlEventHandler) error {
	return errors.Join(
		b.follow(controlTopic(""), h.HandleControl, func() {}),
		b.follow(controlTopic(b.cf.ID()), h.HandleControl, func() {}))
}

func (b *broker) Subscribe(channels ...string) error {
	for _, channel := range channels {
		deliver := func(payload []byte) error { return b.deliver(channel, payload) }
		if err := b.follow(channelTopic(channel), deliver, func() { b.disconnect(channel) }); err != nil {
			return err
		}
	}
	return nil
}

func (b *broker) Unsubscribe(channels ...string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, channel := range channels {
		topic := channelTopic(channel)
		if cancel := b.topics[topic]; cancel != nil {
			cancel()
			delete(b.topics, topic)
		}
	}
	return nil
}

// follow passes the events of a topic to deliver, and calls missed in place of those that it cannot deliver.
func (b *broker) follow(topic string, deliver func([]byte) error, missed func()) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.topics[topic] != nil { // Centrifuge unsubscribes after a delay, and not at all if a client has subscribed by then.
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	all, err := b.node.Subscribe(ctx, topic, nil)
	if err != nil {
		cancel()
		return err
	}
	b.topics[topic] = cancel

	go func() {
		for event := range all {
			payload, err := event.Value()
			if gap, ok := errors.AsType[*events.Gap](err); ok && gap.Reason == events.SenderLost {
				continue // A peer has the messages that the sender acknowledged, and passes them on.
			}
			if err == nil {
				err = deliver(payload)
			}
			if err != nil {
				slog.Warn("centrifuge messages were not delivered", "topic", topic, "err", err)
				missed()
			}
		}
	}()
	return nil
}

func (b *broker) deliver(channel string, payload []byte) error {
	line, data, _ := bytes.Cut(payload, []byte("\n"))
	var h header
	if err := json.Unmarshal(line, &h); err != nil {
		return err
	}
	switch {
	case h.Publication != nil:
		h.Publication.Data = data
		return b.handler.HandlePublication(channel, h.Publication, centrifuge.StreamPosition{}, h.UseDelta, nil)
	case h.Join != nil:
		return b.handler.HandleJoin(channel, h.Join)
	case h.Leave != nil:
		return b.handler.HandleLeave(channel, h.Leave)
	}
	return nil // A later version of this program may add other kinds of events.
}

// disconnect makes this node's subscribers of a channel reconnect, which tells them that they may have missed messages.
func (b *broker) disconnect(channel string) {
	for _, client := range b.cf.Hub().Connections() {
		if client.IsSubscribed(channel) {
			client.Disconnect(centrifuge.DisconnectInsufficientState)
		}
	}
}

func (b *broker) History(string, centrifuge.HistoryOptions) ([]*centrifuge.Publication, centrifuge.StreamPosition, error) {
	return nil, centrifuge.StreamPosition{}, centrifuge.ErrorNotAvailable
}

func (b *broker) RemoveHistory(string) error { return centrifuge.ErrorNotAvailable }
