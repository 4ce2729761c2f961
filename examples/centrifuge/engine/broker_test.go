package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/centrifugal/centrifuge"
	"github.com/grapevine-go/grapevine"
)

// A delivery holds the arguments of HandlePublication.
type delivery struct {
	channel     string
	publication centrifuge.Publication
	position    centrifuge.StreamPosition
	delta       bool
	previous    *centrifuge.Publication
}

// A deliveryQueue is a centrifuge.BrokerEventHandler that queues publications.
type deliveryQueue chan delivery

func (r deliveryQueue) HandlePublication(channel string, p *centrifuge.Publication, at centrifuge.StreamPosition, delta bool, previous *centrifuge.Publication) error {
	r <- delivery{channel, *p, at, delta, previous}
	return nil
}
func (deliveryQueue) HandleJoin(string, *centrifuge.ClientInfo) error  { return nil }
func (deliveryQueue) HandleLeave(string, *centrifuge.ClientInfo) error { return nil }

// next returns the next delivery, whose time is 1 if it was set.
func (r deliveryQueue) next(t *testing.T) (d delivery) {
	t.Helper()
	select {
	case d = <-r:
		d.publication.Time = min(d.publication.Time, 1)
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting for a publication")
	}
	return d
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startBroker(t *testing.T) *broker {
	cf, err := centrifuge.New(centrifuge.Config{})
	must(t, err)
	node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "engine", Listen: "127.0.0.1:0"})
	must(t, err)
	t.Cleanup(func() { node.Shutdown(context.Background()) })
	return &broker{cf: cf, node: node, topics: make(map[string]context.CancelFunc)}
}

// record subscribes b to the channel "scores".
func record(t *testing.T, b centrifuge.Broker) deliveryQueue {
	r := make(deliveryQueue, 1)
	must(t, b.RegisterBrokerEventHandler(r))
	must(t, b.Subscribe("scores"))
	return r
}

// fill sets v, and each exported field below it, to a value other than zero.
func fill(t *testing.T, v reflect.Value, name string) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1<<62 + 1) // not representable as a float64
	case v.CanUint():
		v.SetUint(1<<64 - 1)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(name + "\né")
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), name)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), name)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			fill(t, value, field.Name)
		}
	case v.Type() == reflect.TypeFor[map[string]string]():
		v.Set(reflect.ValueOf(map[string]string{name: "value"}))
	default:
		t.Fatalf("cannot fill %s: add a case for %v", name, v.Type())
	}
}

// TestPublishLikeMemoryBroker publishes with each option, and with all of them. It finds the options by reflection, so it
// fails if a later centrifuge adds one that only its own broker passes on.
func TestPublishLikeMemoryBroker(t *testing.T) {
	ours := startBroker(t)
	memory, err := centrifuge.NewMemoryBroker(ours.cf, centrifuge.MemoryBrokerConfig{})
	must(t, err)
	defer memory.Close(t.Context())
	fromOurs, fromMemory := record(t, ours), record(t, memory)

	var all centrifuge.PublishOptions
	fill(t, reflect.ValueOf(&all).Elem(), "")
	all.IdempotencyKey, all.HistorySize = "", 0
	cases := map[string]centrifuge.PublishOptions{"all": all, "history": {HistorySize: 1, HistoryTTL: time.Hour}}
	for field := range reflect.TypeOf(all).Fields() {
		if !field.IsExported() && field.Name != "score" { // centrifuge has no way to set score
			t.Errorf("PublishOptions has the new unexported field %s: check whether the broker must pass it on", field.Name)
		}
		var o centrifuge.PublishOptions
		fill(t, reflect.ValueOf(&o).Elem().FieldByIndex(field.Index), field.Name)
		cases[field.Name] = o
	}

	data := []byte("\xff\n\x00")
	for name, o := range cases {
		result, err := ours.Publish("scores", data, o)
		if name == "IdempotencyKey" || name == "history" {
			if !errors.Is(err, centrifuge.ErrorNotAvailable) {
				t.Fatalf("%s: Publish returned %v, want ErrorNotAvailable", name, err)
			}
			continue
		}
		must(t, err)
		if want, err := memory.Publish("scores", data, o); err != nil || result != want {
			t.Errorf("%s: Publish = %+v, but the memory broker returns %+v, %v", name, result, want, err)
		}
		if got, want := fromOurs.next(t), fromMemory.next(t); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: delivered %+v, want %+v", name, got, want)
		}
	}
}

// TestPublicationFormat pins the format of publications, on which servers must agree during a rolling update. Its peer
// encodes and decodes all fields of a centrifuge.Publication.
func TestPublicationFormat(t *testing.T) {
	const topic = "centrifuge/scores"
	b := startBroker(t)
	r := record(t, b)
	must(t, b.publish(topic, []byte(`{"Publication":{"Offset":0,"Epoch":"","Data":null,"Info":null,"Tags":{"a":"b"},"Time":1,`+
		`"Channel":"","Key":"k","Removed":false,"Score":0,"Version":0}}`+"\nold"), 0))
	want := centrifuge.Publication{Data: []byte("old"), Tags: map[string]string{"a": "b"}, Time: 1, Key: "k"}
	if got := r.next(t); !reflect.DeepEqual(got, delivery{channel: "scores", publication: want}) {
		t.Errorf("received %+v from the peer, want %+v", got, want)
	}

	b = startBroker(t)
	decode := func(payload []byte) error {
		line, data, _ := bytes.Cut(payload, []byte("\n"))
		var h struct{ Publication centrifuge.Publication }
		err := json.Unmarshal(line, &h)
		h.Publication.Data = data
		r <- delivery{publication: h.Publication}
		return err
	}
	must(t, b.follow(topic, decode, func() {}))
	_, err := b.Publish("scores", []byte("new"), centrifuge.PublishOptions{Key: "k", Version: 7, Epoch: "e", Removed: true, UseDelta: true})
	must(t, err)
	want = centrifuge.Publication{Data: []byte("new"), Time: 1, Key: "k", Version: 7, Epoch: "e", Removed: true}
	if got := r.next(t).publication; !reflect.DeepEqual(got, want) {
		t.Errorf("the peer received %+v, want %+v", got, want)
	}
}
