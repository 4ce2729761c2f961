package events

// LimitTopics lowers the limit of b from MaxTopics to n, because a simulation of that many topics takes several seconds.
func LimitTopics(b *Bus, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.senders.limit = n
}
