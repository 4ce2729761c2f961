package logtest

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestOutcomeOfShutdownIsLogged(t *testing.T) {
	const begins, finished = "node is shutting down", "shutdown finished"
	const unconfirmed = "node is stopping before its peers confirmed its last writes"
	for _, tc := range []struct {
		name     string
		isCutOff bool
		stop     func(*testing.T, *nodetest.Process) // is followed by canceling the context of Run
		want     []string
		wantLeft bool
		wantErr  string
	}{
		{name: "Shutdown", stop: func(t *testing.T, p *nodetest.Process) { p.Shutdown(t.Context()) },
			want: []string{begins, finished}, wantLeft: true},
		{name: "Stop", stop: func(t *testing.T, p *nodetest.Process) { p.Stop(t.Context()) },
			want: []string{begins, finished}},
		{name: "Leave", stop: func(t *testing.T, p *nodetest.Process) { p.Leave(t.Context()) },
			want: []string{"node is leaving the cluster", begins, finished}, wantLeft: true},
		{name: "context", stop: func(*testing.T, *nodetest.Process) {},
			want: []string{begins, finished}},
		{name: "unconfirmed", isCutOff: true, stop: func(t *testing.T, p *nodetest.Process) { p.Shutdown(t.Context()) },
			want: []string{begins, unconfirmed, finished}, wantLeft: true, wantErr: "no member that stays has confirmed"},
		{name: "cut short", stop: func(t *testing.T, p *nodetest.Process) {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			p.Stop(ctx)
			pass(time.Second)
		}, want: []string{begins, "shutdown was cut short", finished}, wantErr: "context canceled"},
		{name: "stuck callback", stop: func(t *testing.T, p *nodetest.Process) {
			ctx := t.Context()
			nodetest.Register(t, p.Gossip, "^stuck$", func(string, []byte) { <-ctx.Done() })
			mustAdd(t, p.Gossip, "stuck", "")
			pass(time.Second)
		}, want: []string{begins, finished}, wantErr: "shutdown timed out after 5s waiting for callback"},
		{name: "banned", stop: func(t *testing.T, p *nodetest.Process) {
			p.Bar(1, "retired")
			<-p.Ended
		}, want: []string{"node stopped because of an error", finished}, wantErr: "retired"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := nodetest.ConfigWithResolver(net, 1)
				cfg.Name = "web-1"
				peerCfg := nodetest.ConfigWithResolver(net, 2)
				p := nodetest.Launch(t, cfg)
				nodetest.Launch(t, peerCfg)
				pass(5 * time.Second)
				if tc.isCutOff {
					net.Silence(peerCfg.Transport.Addr())
					mustAdd(t, p.Gossip, "last", "")
					pass(time.Second)
				}
				p.Log.Reset()
				tc.stop(t, p)
				p.Cancel()

				all := p.Log.Records("", slog.LevelInfo)
				var got []string
				for _, e := range all {
					if e.Message != "link down" && e.Message != "node is ready" && !strings.HasPrefix(e.Message, "member ") {
						got = append(got, e.Message)
					}
				}
				if !slices.Equal(got, tc.want) {
					t.Fatalf("the node has logged %q, want %q", got, tc.want)
				}
				last := all[len(all)-1]
				err, hasErr := last.Attrs["err"]
				if last.Message != finished || last.Attrs["left"].Bool() != tc.wantLeft || last.Attrs["self_name"].String() != "web-1" ||
					hasErr != (tc.wantErr != "") || hasErr != (last.Level == slog.LevelWarn) || !strings.Contains(err.String(), tc.wantErr) {
					t.Errorf("the last line is %v %q %v, want left=%t and the error %q", last.Level, last.Message, last.Attrs, tc.wantLeft, tc.wantErr)
				}
			})
		})
	}
}

// A name that is only in the descriptor must outlast the descriptor.
func TestLogNamesNodeFromItsDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := nodetest.Launch(t, config(net, 1))
		pass(time.Second)
		if err := p.SetNodeDescriptor(&gossip.NodeDescriptor{Name: "web-1"}); err != nil {
			t.Fatal(err)
		}
		if err := p.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := p.Log.Records("shutdown finished", slog.LevelInfo); len(got) != 1 || got[0].Attrs["self_name"].String() != "web-1" {
			t.Errorf("the node has logged %v, want one line with self_name=web-1", got)
		}
	})
}
