//go:build unix

package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/redis/go-redis/v9"
)

// TestClusterNames checks that an adapter rejects only the names that its server cannot use, or that the permissions for another
// cluster would cover.
func TestClusterNames(t *testing.T) {
	t.Parallel()
	names := []string{"shop.eu", "my shop", "büro", "$shop", "shop[eu]", `shop\eu`, "shop/eu", "shop:eu", "shop*", "shop?", "c++", "team#1", "a\x00", "a\n", "\xff"}
	rejected := map[kind][]string{
		kindMQTT:  {"shop/eu", "c++", "team#1", "a\x00", "a\n", "\xff"},
		kindRedis: {"shop:eu", "shop*", "shop?"},
	}
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		for _, name := range names {
			brokers := []msgtransport.Broker{k.broker(t, s.addr, name)}
			if k == kindRedis {
				brokers = append(brokers, nearbyRedis(redis.Options{Password: password}, name, []string{s.addr}))
			}
			for _, b := range brokers {
				err := tryListen(t, "a", b)
				if !slices.Contains(rejected[k], name) {
					if err != nil {
						t.Errorf("for the cluster %q, Listen = %v, want no error", name, err)
					}
				} else if !strings.Contains(fmt.Sprint(err), "the cluster name") {
					t.Errorf("for the cluster %q, Listen = %v, want an error about that name", name, err)
				}
			}
		}
	})
}

// TestDocumentedACL runs the command of docs/brokers.md on a server that gives a new user all channels, as Redis 6.2 does.
func TestDocumentedACL(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/brokers.md")
	if os.IsNotExist(err) {
		t.Skip("the directory has been copied without the documentation")
	}
	check(t, err)
	rule := regexp.MustCompile("ACL SETUSER [^`]*").FindString(string(page))
	s := startServer(t, kindRedis)
	s.redis(t, "CONFIG", "SET", "acl-pubsub-default", "allchannels")

	for _, c := range []struct{ inRule, name, want string }{
		{inRule: "shop", name: "shop", want: "<nil>"},
		{inRule: "shop", name: "shop-eu", want: "NOPERM"},
		{inRule: `shop\[eu\]`, name: "shop[eu]", want: "<nil>"},
		{inRule: "shop[eu]", name: "shop[eu]", want: "put a backslash before each bracket"},
	} {
		var command []any
		for word := range strings.FieldsSeq(strings.NewReplacer("PASSWORD", password, "CLUSTER", c.inRule).Replace(rule)) {
			command = append(command, word)
		}
		s.redis(t, command...)
		err := tryListen(t, "a", Redis(&redis.Options{Addr: s.addr, Username: "gossip", Password: password}, c.name))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("with the rule for %s, Listen in the cluster %s = %v, want %q", c.inRule, c.name, err, c.want)
		}
	}
}
