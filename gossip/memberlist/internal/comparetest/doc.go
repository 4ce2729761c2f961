// Package comparetest plays the same scenarios on hashicorp/memberlist and on the bridge, in virtual time and on an in-memory
// network. A test fails if the bridge is materially worse. The package has only tests.
//
// memberlist draws its own random numbers, so a seed fixes a plan but not its outcome. These variables control the tests:
//
//   - GRAPEVINE_PLANS=N,SEED plays N random plans, starting with the given seed.
//   - GRAPEVINE_TRACE=1 prints the steps of a plan and the logs of all processes.
package comparetest
