package logtest

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestLogNamesSource checks that a log record's source is the place where the event occurred, even if the event
// comes from another goroutine, is delayed by rate limiting, or occurs during shutdown.
func TestLogNamesSource(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		var log nodetest.Log
		cfg := config(net, 2)
		cfg.Logger = log.Logger(slog.LevelDebug)
		cfg.Resolvers = append(cfg.Resolvers, resolver.Func(func(context.Context) ([]transport.Addr, error) {
			return nil, errors.New("out of order")
		}))
		cfg.Transport = failsToClose(cfg.Transport)
		g, stop := startStop(t, cfg)
		if _, err := g.RegisterCallback("k", func(string, []byte) { panic("no") }); err != nil {
			t.Fatal(err)
		}
		mustAdd(t, g, "k", "v")
		pass(20 * time.Minute)
		mustStop(t, stop)
		sources := func(message string) map[string]int { // counts the records with the message, by source file
			files := make(map[string]int)
			for _, r := range log.Records(message, slog.LevelDebug) {
				frame, _ := runtime.CallersFrames([]uintptr{r.PC}).Next()
				files[filepath.Base(frame.File)]++
			}
			return files
		}
		for text, file := range map[string]string{
			"node started":                  "loop_phases.go",
			"link up":                       "loop_log.go",
			"callback panicked":             "dispatch.go",
			"resolver failed":               "resolve.go",     // most of these are delayed by rate limiting
			"failed to close the transport": "loop_phases.go", // logged after the event loop has stopped
		} {
			if got := sources(text); len(got) != 1 || got[file] == 0 {
				t.Errorf("%q was logged from %v, want %s", text, got, file)
			}
		}
		if n := sources("resolver failed")["resolve.go"]; n < 4 {
			t.Errorf("the log has %d failures of the resolver, want at least 4", n)
		}
	})
}
