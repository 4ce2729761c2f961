# Real sockets and processes, mostly in network namespaces with partitions and shaped links.
parts=(hosts narrow slow wide grpc)

hosts() { .ci/hosts; }

narrow() { .ci/narrow; }

slow() { .ci/slow; }

# wide compares the throughput of the transports with plain TCP at round-trip times of 40 and 150 ms, and checks that
# they buffer a bounded amount of data for a stalled peer.
wide() {
	need_root
	go build -o "$out/wide" ./.ci/wide
	unshare --net "$out/wide"
	unshare --net "$out/wide" -rtt=150ms
}

grpc() { full_size 'NodesJoinByOneDNSName|StrangersAtPort' ./internal/acceptance/grpctest; }
