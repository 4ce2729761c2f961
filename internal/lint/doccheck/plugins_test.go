package doccheck_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestPluginsPage checks the page on plug-ins against tests.
func TestPluginsPage(t *testing.T) {
	for _, err := range doccheck.Shown(root, "docs/plugins.md", "gossiptest/plugins_test.go") {
		t.Error(err)
	}
}
