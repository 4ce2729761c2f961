package doccheck_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestPluginsPage checks that the snippets in docs/plugins.md match compiled test code.
func TestPluginsPage(t *testing.T) {
	sources := []string{
		"gossiptest/conformance/capabilities_test.go",
		"gossiptest/conformance/store_test.go",
		"transport/msgtransport/example_test.go",
	}
	for _, err := range doccheck.Shown(root, "docs/plugins.md", sources...) {
		t.Error(err)
	}
}
