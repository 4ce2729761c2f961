//go:build !race

package modeltest

// These are the numbers of plans that go test runs by default.
const (
	samplePlans       = 24
	sampleDeployPlans = 32
)
