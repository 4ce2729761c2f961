// Package pauses detects that a node's process was suspended or short of CPU time, so that logs and status reports can
// name that as the cause of lost links. It does not affect the protocol: the core extends its timeouts by its own measure.
//
// A [Detector] measures how late each step of the event loop begins, compared with the core's deadline or with the arrival
// of the step's input, whichever is earlier. It adds each delay of at least 50 ms to a [Record]. A pause is one delay of at
// least a second, or delays that add up to 2.5 s within a window of 10 s. Suspension and CPU contention cannot be told apart
// from within the process, because contention is a series of short suspensions.
//
// The monotonic clock of a suspended machine may stand still, so that no step seems late. [Detector.LinkLost] covers that case.
//
// # Example
//
// A node has a ping interval of one second.
//
//  1. At 10 s, the loop finishes a step, and tells [Detector.AfterStep] that the next one is due at 11 s. The process is
//     then suspended.
//  2. At 15 s, the process resumes, and a status request runs before the loop does. [Record.Report] sees that the loop is
//     4 s overdue, and reports that time as lost.
//  3. The loop calls [Detector.BeforeStep], which records a pause of 4 s and logs a warning. Other inputs have waited
//     through the same pause, but it counts only once.
//  4. For 15 ping intervals, until 30 s, reports say that the node is recovering.
//  5. At 75 s, a minute after the pause, it remains only in the total.
//
// # Dependencies
//
// The package touches only the Record and the log in its [Config]. It reads no clock and sets no timer: its callers pass
// the time.
//
// # Goroutines
//
// Only the event loop may use a Detector. Any goroutine may call Record.Report.
//
// # Files
//
//   - detector.go: how delays and jumps of the wall clock are measured, and the warning.
//   - record.go: the thresholds, which delays make a pause, and what is reported.
package pauses
