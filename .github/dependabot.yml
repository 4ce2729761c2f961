version: 2
updates:
  # The libraries get only security updates, so that they do not raise the versions of their importers needlessly.
  # "make modules" tests the library with the latest versions every night.
  - package-ecosystem: gomod
    directories: [/, /gossip/metrics, /gossip/memberlist, /gossiptest/linearizability]
    schedule:
      interval: monthly
    open-pull-requests-limit: 0

  - package-ecosystem: gomod
    directories: [/examples/*, /internal/thirdparty/*, /.ci/tools]
    schedule:
      interval: monthly
    groups:
      programs:
        patterns: ["*"]
    ignore:
      - dependency-name: github.com/grapevine-go/grapevine* # .ci/pin updates these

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
