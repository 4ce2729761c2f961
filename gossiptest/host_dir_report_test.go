package gossiptest

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
)

func TestRepeatedLossesDoNotHideOthers(t *testing.T) {
	var o outcome
	o.losses = new(lossLog)
	o.losses.add(0, 0, []powerloss.Loss{powerloss.Creation("data/log"), powerloss.Creation("data")})
	for i := range 2 * maxLossLines {
		o.losses.add(i%3, time.Duration(i+1), []powerloss.Loss{powerloss.Creation("lock")})
	}
	if got := o.lossesText(); !strings.Contains(got, "data: creation undone") || strings.Contains(got, "data/log") {
		t.Errorf("want the lost directory, without its contents:\n%s", got)
	}
}
