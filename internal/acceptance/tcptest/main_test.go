package tcptest

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	shortrun.SimulateOnce()
	shortrun.UseOneProcessor()
	m.Run()
}
