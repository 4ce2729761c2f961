package grapevine

import (
	"context"
	"log/slog"
)

// warningsOnly is a slog.Handler that drops records below level Warn. It is the default because a node reports
// problems such as unreachable seeds only in its log, while its routine records would be noise in a program that
// did not ask for them.
type warningsOnly struct{ slog.Handler }

func (h warningsOnly) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.Handler.Enabled(ctx, level)
}

func (h warningsOnly) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningsOnly{h.Handler.WithAttrs(attrs)}
}

func (h warningsOnly) WithGroup(name string) slog.Handler {
	return warningsOnly{h.Handler.WithGroup(name)}
}
