package doccheck_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestPluginsPage checks that the snippets in docs/plugins.md match compiled test code.
func TestPluginsPage(t *testing.T) {
	for _, err := range doccheck.Shown(root, "docs/plugins.md", "gossiptest/conformance/plugins_test.go") {
		t.Error(err)
	}
}
