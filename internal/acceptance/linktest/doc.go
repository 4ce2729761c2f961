// Package linktest tests the links between nodes: dialing, handshakes, limits, zones and misbehaving peers.
package linktest
