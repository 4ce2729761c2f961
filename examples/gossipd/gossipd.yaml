# Sample settings for "gossipd run --config gossipd.yaml". Each key is the name of a flag; see "gossipd run --help".
# Flags on the command line override this file.

cluster: demo
name: web-1               # must be unique and stable across restarts; defaults to the host name
listen: 10.0.0.1:7946     # must be reachable from the other nodes
# zone: eu-west-1a        # reduces the traffic between availability zones
# meta: '{"role": "web"}' # up to 4 KiB that all members can read
# dial-only: true         # for a node that the others cannot reach, as behind NAT

# Where to find other nodes. All nodes can share one list, even if it includes their own address.
# A new cluster becomes ready once each of these addresses is the "listen" or "advertise" address of
# a running node. If that will not happen, run "gossipd bootstrap" on one node.
seeds:
  - 10.0.0.1:7946
  - gossip.example:7946   # all addresses of a DNS name
  # - srv=_gossip._tcp.example
  # - file=/etc/gossipd.seeds

store: /var/lib/gossipd   # a directory used only by this node
# keep: ["config:"]       # persist only the keys with these prefixes, instead of all

# Deletions are retained until they exceed max-tombstones. Use the same values on all nodes.
# tombstone-ttl: 1d
# max-tombstones: 131072
# protect-deletions: ["blocked:"]

# Rate limits for the whole cluster; see docs/ratelimits.md. Use the same limiters and allowances on all nodes.
# rate-limits: [api=600/1m, login=5/1m]
# rate-allowances: [api=1]
# proxy-api: unix:/run/gossipd/proxy.sock

# The users of a daemon that has stopped stay in their rooms for this long. Use the same value on all nodes.
# restart-delay: 15s

# Sizes need a unit, and M and MB both mean MiB.
# The limit on data defaults to a fifth of the memory. The quotas apply to writes through this node.
# max-bytes: 50MiB
# max-writer-bytes: 10MiB
# max-write-rate: 1000

# At this many connections, the control API closes idle ones. The default follows from the memory.
# max-connections: 5000

# All nodes need the same key. Create the file with: openssl rand -base64 32
shared-keys: /etc/gossipd/shared.key

# Or remove shared-keys, and use mutual TLS with certificates on all nodes.
# tls-cert: /etc/gossipd/node.pem
# tls-key: /etc/gossipd/node.key
# tls-ca: /etc/gossipd/ca.pem

# Let anyone join: on a network that you trust, or while you turn encryption on or off node by node.
# allow-plaintext: true

# Let --api and --proxy-api listen beyond loopback. They have no authentication.
# allow-plaintext-api: true
