version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /gossip/metrics, /gossip/memberlist, /gossiptest/linearizability, /examples/*, /internal/thirdparty/*, /.ci/tools]
    schedule:
      interval: monthly
    groups:
      modules:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/grapevine-go/grapevine* # .ci/pin updates these
      - dependency-name: github.com/armon/go-metrics # later versions have another module path

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  - package-ecosystem: docker
    directory: /examples/gossipd
    schedule:
      interval: monthly
