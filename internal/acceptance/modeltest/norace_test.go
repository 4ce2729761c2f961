//go:build !race

package modeltest

// samplePlans is the number of plans that go test runs by default.
const samplePlans = 24
