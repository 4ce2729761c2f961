package memberlist

import (
	"math"
	"time"
)

// The functions in this file compute the rates at which memberlist gossips, which the bridge has to match.

// transmissions returns how often a member of memberlist sends each broadcast in a cluster of the given size.
func transmissions(conf *Config, members int) int {
	return max(conf.RetransmitMult*int(math.Ceil(math.Log10(float64(members+1)))), 1)
}

// fanout returns how many packets of broadcasts a member of memberlist can send per gossip interval.
func fanout(conf *Config, members int) int { return max(min(conf.GossipNodes, members-1), 1) }

// gossipTime returns about how long a member of memberlist needs for all transmissions of the given messages.
func gossipTime(conf *Config, members int, messages []*drained) time.Duration {
	size := 0
	for _, m := range messages {
		size += len(m.data) + messageOverhead
	}
	packets := transmissions(conf, members) * (size/packetLimit(conf) + 1)
	return time.Duration(packets/fanout(conf, members)+1) * gossipInterval(conf)
}

// gossipInterval returns how often memberlist sends broadcasts.
func gossipInterval(conf *Config) time.Duration {
	if conf.GossipInterval <= 0 { // memberlist then sends them only with its probes
		return max(conf.ProbeInterval, time.Second)
	}
	return conf.GossipInterval
}

// packetLimit returns how many bytes of broadcasts certainly fit in one of memberlist's packets.
func packetLimit(conf *Config) int {
	const overhead = 64 // an upper bound on the headers and the encryption
	return max(conf.UDPBufferSize-overhead-len(conf.Label), 1)
}
