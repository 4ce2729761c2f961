package conformance

// MostTransports returns the largest number of transports that a case needs.
func MostTransports() (n int) {
	for _, c := range transportCases() {
		n = max(n, c.nodes)
	}
	return n
}
