package inspect_test

import (
	"bytes"
	"fmt"
	"html"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestMetadata(t *testing.T) {
	metas := map[string][]byte{
		"none":   nil,
		"markup": []byte(`<script>alert("role")</script>`),
		"long":   append(bytes.Repeat([]byte("x"), gossip.MaxMeta-3), "end"...),
		"binary": append(bytes.Repeat([]byte{0xff}, gossip.MaxMeta-3), "<b>"...),
	}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var g *gossip.Gossip
		for name, meta := range metas {
			g = startService(t, net, name, meta).Gossip
		}
		pass(5 * time.Second)
		h := inspect.Handler(g, private)
		list := decode[struct {
			Members struct {
				List []struct {
					Name string
					Meta struct {
						Text  string
						Bytes []byte `json:"raw_bytes"`
					}
				}
			}
		}](t, h).Members.List
		if len(list) != len(metas) {
			t.Fatalf("state.json has %d members, want %d", len(list), len(metas))
		}
		for _, m := range list {
			if got := m.Meta.Text + string(m.Meta.Bytes); got != string(metas[m.Name]) {
				t.Errorf("the metadata of %s is %.40q, want %.40q", m.Name, got, metas[m.Name])
			}
		}
		selecting := func(name string) string { return fmt.Sprint("/?infos=no&key=node:", uint64(gossip.MakeNodeID(name))) }
		for target, want := range map[string]string{
			"/":                 string(metas["markup"]),
			"/?member=alert":    string(metas["markup"]),
			selecting("long"):   string(metas["long"]),
			selecting("binary"): "ff 3c 62 3e  |.............<b>|",
		} {
			page := read(t, h, target)
			if !strings.Contains(html.UnescapeString(page), want) || strings.Contains(page, "<script>") || strings.Contains(page, ".<b>") {
				t.Errorf("%s does not show %.40q, or does not escape it", target, want)
			}
		}
		hiding := inspect.Handler(g, &inspect.Options{Private: true, HideValues: []string{"node:"}})
		if text := read(t, hiding, selecting("markup")) + read(t, hiding, "/state.json"); strings.Contains(text, "alert(") || strings.Contains(read(t, hiding, "/?member=alert"), `id="member-`) {
			t.Error("the page shows or searches metadata despite HideValues")
		}
	})
}
