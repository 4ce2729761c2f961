//go:build unix && release12

package main

import (
	"crypto/rand"
	"log/slog"
	"testing"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"
)

// The tests of this file need the plugins of release 12. The function plugins of .ci/checks.sh takes them from the history
// of the repository, and adds the suffix Old to their names.

func TestRelease12FormsOneCluster(t *testing.T) {
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		var old msgtransport.Broker
		switch k {
		case kindMQTT:
			old = MQTTOld(mqtt.NewClientOptions().AddBroker(s.url()), cluster)
		case kindRedis:
			old = RedisOld(&redis.Options{Addr: s.addr, Password: password}, cluster)
		case kindPostgres:
			config, err := pgx.ParseConfig(s.url())
			check(t, err)
			old = PostgresOld(config, cluster)
		}
		keys, err := transport.NewKeyring([]byte(rand.Text()))
		check(t, err)
		var nodes []node
		for i, broker := range []msgtransport.Broker{old, k.broker(t, s.addr, cluster), old} {
			g := group{broker: broker, keys: keys, logger: slog.New(slog.DiscardHandler)}
			n, err := g.startNode(patient(t), "abc"[i:i+1])
			check(t, err)
			defer n.Close()
			nodes = append(nodes, n)
		}
		check(t, greet(patient(t), nodes, "hello", nil))
		check(t, agree(patient(t), nodes, "hello"))
	})
}

func TestRelease12SharesTables(t *testing.T) {
	ctx, addr := patient(t), startServer(t, kindPostgres).addr
	old, err := OpenPostgresStoreOld(ctx, openPool(t, addr), "node")
	check(t, err)
	check(t, old.Put(ctx, testKey, []byte("old")))
	s := openStore(t, addr, "node")
	wantValue(t, s, "old")
	check(t, set(ctx, s, "new"))
	if got, err := old.Get(ctx, testKey); string(got) != "new" {
		t.Errorf("the old store reads %q, %v, want the value of the new one", got, err)
	}
}
