# Settings of "gossipd run --config gossipd.yaml". They are its flags, which "gossipd run --help" lists; a flag wins.

cluster: demo
name: web-1               # unique in the cluster, and the same after a restart; without it, the host name
listen: 10.0.0.1:7946     # must be reachable from the other nodes

# Where to find other nodes. All nodes may have the same list, with themselves in it.
seeds:
  - 10.0.0.1:7946
  - gossip.example:7946   # all addresses of a DNS name
  # - srv=_gossip._tcp.example
  # - file=/etc/gossipd.seeds

store: /var/lib/gossipd   # a folder for this node only
keep: ["config:"]         # keys that survive a restart of all nodes

# Deletions are retained for 30 times tombstone-ttl. Use the same values on all nodes.
# tombstone-ttl: 1d
# max-tombstones: 131072

# Mutual TLS, if all nodes have it:
# tls-cert: /etc/gossipd/node.pem
# tls-key: /etc/gossipd/node.key
# tls-ca: /etc/gossipd/ca.pem
