package main

// clockChanges give each process its own wall clock. Its times carry a monotonic reading, which times in a bubble
// otherwise lack, so that setting the clock does not change the durations that the process measures.
var clockChanges = map[string]change{
	"runtime/synctest.go": {add: `
func SeededCurrent() *SeededProcess { return getg().seededProcess }

func (*Frames) SeededSetSkew(p *SeededProcess, skew int64) { p.Skew = skew }
`},
	"time/time.go": {edits: []edit{after("func Now() Time {", " if p := seededCurrent(); p != nil { return seededTime(p, runtimeNano()) };")}},
	"time/tick.go": {edits: []edit{{", sendTime, ", ", seededSender(), "}}},
	"time/sleep.go": {
		edits: []edit{{", sendTime, ", ", seededSender(), "}},
		add: `
func seededCurrent() *runtime.SeededProcess { return runtime.SeededCurrent() }

// seededTime returns what the clocks of p read at a virtual time.
//
//go:norace
func seededTime(p *runtime.SeededProcess, now int64) Time {
	t := Unix(0, now+p.Skew)
	t.setMono(now)
	return t
}

// seededSender returns a sendTime that reads the clocks of the calling process. Timers fire outside any process.
func seededSender() func(any, uintptr, int64) {
	p := seededCurrent()
	if p == nil {
		return sendTime
	}
	return func(c any, _ uintptr, delta int64) {
		select {
		case c.(chan Time) <- seededTime(p, runtimeNano()-delta):
		default:
		}
	}
}
`,
	},
}
