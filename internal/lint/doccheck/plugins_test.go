package doccheck_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestPluginsPage checks that the snippets in docs/plugins.md match compiled test code.
func TestPluginsPage(t *testing.T) {
	sources := []string{
		"examples/meter/meter.go",
		"examples/plugins/guide_test.go", "examples/plugins/pgstore_test.go",
		"gossip/example_new_test.go",
		"gossiptest/conformance/capabilities_test.go",
		"gossiptest/conformance/channels_test.go",
		"gossiptest/conformance/plugins_test.go",
		"gossiptest/conformance/store_test.go",
		"transport/msgtransport/example_test.go",
	}
	for _, err := range doccheck.Shown(root, "docs/plugins.md", sources...) {
		t.Error(err)
	}
}
