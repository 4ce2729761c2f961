# The manifests under the real controllers and scheduler of Kubernetes.
parts=(controllers)

controllers() { .ci/kubernetes; }
