//go:build seeded

package overlaytest

import (
	"log"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// TestMain refuses to run without the overlay, because the tests would open real sockets.
func TestMain(m *testing.M) {
	if !seeded.Enabled() {
		log.Fatal(seeded.Missing)
	}
	m.Run()
}
