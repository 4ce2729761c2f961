package gossip

import (
	"log/slog"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

func (h host) LogProblem(p hook.CurrentProblem) {
	if h.g.cfg.Logger == nil || !h.g.snapshot.Load().running {
		return
	}
	e := nodelog.Event{Level: slog.LevelWarn, Text: p.Text, Err: p.Cause, Args: []any{"count", p.Count}, Unlimited: true}
	if p.Subject != "" {
		e.Args = append(e.Args, "subject", p.Subject)
	}
	h.g.post("problem", p.Text, "", func() {
		h.g.inbox.put(message{kind: inQuery, body: func(l *loop) { l.log.Report(e) }})
	})
}
