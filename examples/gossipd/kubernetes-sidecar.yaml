# Runs a node as a sidecar in each pod of a service. The service reaches it at http://127.0.0.1:8000; see
# "From any language" in README.md. The sidecars join the cluster in kubernetes.yaml, which persists the data.
# Copy "initContainers" and "volumes" into your own Deployment. If the cluster uses kubernetes-tls.yaml, replace the lines
# that mention "keys" with the lines of that file that mention "tls".
# Then run: kubectl exec deploy/shop -c gossipd -- /gossipd members --api :8000
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      # Spreads the pods over zones and machines. A second constraint for the machines would not work, because the
      # scheduler ignores all preferred constraints on a machine that is missing one of their labels, such as the zone.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: shop}
          matchLabelKeys: [pod-template-hash] # ignores the pods that an update is about to stop
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: shop}
                matchLabelKeys: [pod-template-hash]
      initContainers:
        - name: gossipd
          image: gossipd
          restartPolicy: Always # makes this a sidecar, which runs alongside the service and stops after it
          args: # --name defaults to the host name, which is the pod name; the alerts recognize replaced pods by it
            - run
            - --cluster=demo
            - --listen=:7946
            - --seeds=gossipd:7946
            - --api=:8000
            - --metrics=:9946
            - --shared-keys=/keys/shared.key
          volumeMounts:
            - {name: keys, mountPath: /keys, readOnly: true}
          startupProbe: # delays the service until the node has all of the data
            httpGet: {path: /ready, port: 9946}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 86400 # a day, because a restart does not help a node that waits for its peers
          resizePolicy: # gossipd sizes its data for the memory limit when it starts
            - {resourceName: memory, restartPolicy: RestartContainer}
          resources:
            requests: {cpu: 50m, memory: 256Mi} # only the request is guaranteed
            limits: {memory: 256Mi} # the same as on the other nodes, because the lowest limit applies to all
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      containers:
        - name: shop
          image: shop # your service
          resources:
            requests: {cpu: 50m, memory: 128Mi}
          securityContext: *restricted
      volumes:
        - {name: keys, secret: {secretName: gossipd-keys}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: shop}
