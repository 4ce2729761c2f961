// Package durabilitytest tests the durability guarantees of docs/durability.md through the public API. Each
// test is one scenario on a few simulated hosts.
package durabilitytest
