package events_test

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestEscapedNames(t *testing.T) {
	plainKey := regexp.MustCompile(`^~event:[A-Za-z0-9._/-]{1,64}:@?[0-9a-f]+:[0-9a-f]+$`)
	long := strings.Repeat("a", 64)
	raw := []string{"ann@example.com", "ann_40example.com.fboTIRWd3pJdpjPC7lVp", "ann_40example.com/fboTIRWd3pJdpjPC7lVp",
		"ann_40example.com", "a b", "a+b", "a~b", "a_b", "a:b", "山田太郎@例え.テスト", long + "1", long + "2"}
	for c := range 256 {
		raw = append(raw, string([]byte{byte(c)}))
	}
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 2)
		sender, receiver := events.For(nodes[0]), events.For(nodes[1])
		positions := make([]events.Position, len(raw))
		for i, r := range raw {
			p, err := receiver.Position("user/" + url.QueryEscape(r))
			nodetest.Must(t, errors.Join(err, positions[i].UnmarshalText([]byte(p.String()))))
		}
		for _, r := range raw {
			nodetest.Must(t, sender.Publish(t.Context(), "user/"+url.QueryEscape(r), []byte(r), nil))
		}
		for i, r := range raw {
			name := "user/" + url.QueryEscape(r)
			all, err := receiver.Subscribe(t.Context(), name, &events.SubscribeOptions{From: positions[i]})
			nodetest.Must(t, err)
			for e := range all {
				if got, err := e.Value(); string(got) != r || err != nil {
					t.Errorf("the first event of %q is %q, %v, want %q", name, got, err, r)
				}
				break
			}
		}
		for key := range nodes[1].Infos(events.KeyPrefix) {
			if !plainKey.MatchString(key) || !events.IsKey(key) {
				t.Errorf("the key %q is not recognized as an event's", key)
			}
		}

		// The alias is part of the format. The hash is from: printf %s NAME | openssl sha256 -binary | head -c 15 | basenc --base64url
		if n := entriesUnder(nodes[1], "~event:user/ann_40example.com/fboTIRWd3pJdpjPC7lVp:"); n != 2 {
			t.Errorf("%d entries have the alias of user/ann%%40example.com, want a head and an event", n)
		}
		if err := sender.Publish(t.Context(), "ann@example.com", nil, nil); err == nil || !strings.Contains(err.Error(), "url.QueryEscape") {
			t.Errorf("Publish with an unescaped name = %v, want advice", err)
		}
	})
}
