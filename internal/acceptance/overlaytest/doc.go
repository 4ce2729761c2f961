// Package overlaytest checks the behavior of gossiptest that depends on the runtime overlay of gossiptest/locks
// -seeded. Its tests have the build tag "seeded"; "make kit ONLY=overlay" runs them.
package overlaytest
