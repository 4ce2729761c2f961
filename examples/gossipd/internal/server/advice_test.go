package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestLimitAdviceIsGivenOnce(t *testing.T) {
	for limit, flag := range map[string]string{gossip.LimitBytes: "--max-bytes", gossip.LimitWriterBytes: "--max-writer-bytes"} {
		cause := &gossip.LimitError{Limit: limit, Max: 100, Used: 90, Need: 20, NodeID: 1}
		err := withAdvice(cause)
		if text := err.Error(); !errors.Is(err, cause) || strings.Count(text, "delete") != 1 || !strings.HasSuffix(text, flag) {
			t.Errorf("withAdvice(%q) = %q, want the cause and one piece of advice that names %s", cause, text, flag)
		}
	}
}
