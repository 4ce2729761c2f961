package wire

import "hash/maphash"

// seed differs in each process, so that an attacker cannot choose keys that collide.
var seed = maphash.MakeSeed() // order: no iteration order is derived from these hashes

// HashKey hashes a key for use in this process's hash tables. The result differs between processes. Use [Hash] for
// values that nodes must agree on.
func HashKey(key string) uint64 { return maphash.String(seed, key) }

// Hash returns a hash of words that is the same on all nodes. It is part of the protocol, because it defines
// digests and positions on the ring. It applies the finalizer of splitmix64 (Steele, Lea, Flood: Fast Splittable
// Pseudorandom Number Generators) once per word.
func Hash(words ...uint64) uint64 {
	h := uint64(0x9e3779b97f4a7c15)
	for _, w := range words {
		h += w + 0x9e3779b97f4a7c15
		h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
		h = (h ^ h>>27) * 0x94d049bb133111eb
		h ^= h >> 31
	}
	return h
}
