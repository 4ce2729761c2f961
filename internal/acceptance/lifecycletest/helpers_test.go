package lifecycletest

import "github.com/grapevine-go/grapevine/internal/testutil/nodetest"

// These helpers have short names because nearly every test uses them.
var (
	bubble    = nodetest.Bubble
	config    = nodetest.Config
	hello     = nodetest.Hello
	mustAdd   = nodetest.MustAdd
	mustStop  = nodetest.MustStop
	pass      = nodetest.Pass
	recordLog = nodetest.RecordLog
	start     = nodetest.Start
	startStop = nodetest.StartStop
	wantInfo  = nodetest.WantInfo
)
