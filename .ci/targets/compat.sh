# The API, the examples and the wire protocol of the latest release.
parts=(released)

released() { .ci/released/run; }
