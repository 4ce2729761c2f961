# The same cluster as kubernetes.yaml, with certificates instead of a shared key. The secret gossipd-tls must contain
# ca.crt, tls.crt and tls.key. cert-manager creates it from the following resources, which include a CA that signs only for
# this cluster.
#
#   apiVersion: cert-manager.io/v1
#   kind: Issuer
#   metadata: {name: gossipd-root}
#   spec: {selfSigned: {}}
#   ---
#   apiVersion: cert-manager.io/v1
#   kind: Certificate
#   metadata: {name: gossipd-ca}
#   spec:
#     isCA: true
#     commonName: gossipd CA
#     secretName: gossipd-ca
#     issuerRef: {name: gossipd-root}
#     duration: 87600h # with the default of 90 days, ca.crt can expire before tls.crt is due for renewal
#     privateKey: {rotationPolicy: Never} # pods with the old and the renewed ca.crt then accept each other
#   ---
#   apiVersion: cert-manager.io/v1
#   kind: Issuer
#   metadata: {name: gossipd}
#   spec: {ca: {secretName: gossipd-ca}}
#   ---
#   apiVersion: cert-manager.io/v1
#   kind: Certificate
#   metadata: {name: gossipd}
#   spec:
#     secretName: gossipd-tls
#     issuerRef: {name: gossipd}
#     dnsNames: [gossipd]
#     usages: [digital signature, server auth, client auth]
#
# cert-manager never puts two CAs in ca.crt, and does not reissue certificates when their CA changes. To replace the
# CA, first point --tls-ca at a bundle that you mount from a ConfigMap. Then follow the three steps in
# docs/cluster.md, and reissue the certificate with "cmctl renew gossipd".
#
# A cluster that runs from kubernetes.yaml changes to certificates by way of plaintext, and anyone can join it meanwhile.
# Apply these in turn. After each, wait for the rollout. After the first and the third, also check that
# "kubectl exec POD -- /gossipd status" lists no plaintext link on any pod.
#   1. kubernetes.yaml with --allow-plaintext uncommented
#   2. the same, without --shared-keys
#   3. this file with --allow-plaintext uncommented
#   4. this file as it is
# Change any other nodes, such as sidecars, in the same steps. Keep the volumeClaimTemplates of the running
# StatefulSet, because they cannot change.
apiVersion: v1
kind: Service
metadata:
  name: gossipd
spec:
  clusterIP: None
  publishNotReadyAddresses: true # pods must discover each other in order to become ready
  selector: {app: gossipd}
  ports: [{name: gossip, port: 7946}, {name: metrics, port: 9946}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossipd
spec:
  serviceName: gossipd
  replicas: 3
  # Pods start together, because a pod may need its peers to become ready. A new cluster is ready once every address
  # of the service belongs to a member, so it needs no "gossipd bootstrap". An update replaces one pod at a time, but
  # it starts even if other pods are down and ignores the disruption budget, so it can stop the last running node.
  # Before each update, run: kubectl wait --for=jsonpath='{.status.readyReplicas}'=3 statefulset/gossipd
  #
  # That describes Kubernetes 1.34. With the feature gate MaxUnavailableStatefulSet, which is on in 1.35.0 to 1.35.3, a
  # pod that is not ready blocks the update, even to a corrected release. Replace it with: kubectl delete pod POD
  #
  # If no pod is ready, the pods wait for each other, because a missing one may hold the only copy of a write. If the
  # others are broken or their machines are lost, run this for one waiting pod: kubectl exec POD -- /gossipd bootstrap
  # A cluster whose clients can rebuild its data should uncomment --bootstrap below. It then never needs that step.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gossipd}
  template:
    metadata:
      labels: {app: gossipd}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # Spreads the pods over zones and machines. A second constraint for the machines would not work, because the
      # scheduler ignores all preferred constraints on a machine that is missing one of their labels, such as the zone.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: gossipd}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: gossipd}
      containers:
        - name: gossipd
          image: gossipd
          args: # --name defaults to the host name, such as gossipd-0
            - run
            - --cluster=demo
            - --listen=:7946
            - --seeds=gossipd:7946
            - --store=/data/store
            - --metrics=:9946
            # - --bootstrap # chooses availability: a pod that reaches no other becomes ready without their data
            - --tls-server-name=gossipd # the name in every node's certificate
            - --tls-ca=/tls/ca.crt
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            # - --allow-plaintext # only while encryption is being turned on or off, because anyone can then join
          ports: [{name: gossip, containerPort: 7946}, {name: metrics, containerPort: 9946}]
          # An update stops the next pod only once this one has all of the data. The probe keeps passing during a
          # partition. If it never passes, run: kubectl exec POD -- /gossipd check
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe: # keeps passing while the node waits for its peers
            httpGet: {path: /live, port: metrics}
            timeoutSeconds: 5
          resizePolicy: # gossipd sizes its data for the memory limit when it starts
            - {resourceName: memory, restartPolicy: RestartContainer}
          resources:
            requests: {cpu: 50m, memory: 256Mi} # only the request is guaranteed
            limits: {memory: 256Mi} # gossipd accepts a fifth of this as data: about 200,000 short values
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp} # holds the control API's socket
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: tls, secret: {secretName: gossipd-tls}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 512Mi} # twice the memory limit
  persistentVolumeClaimRetentionPolicy: # with Delete, "kubectl scale --replicas=0" would lose all data
    whenScaled: Retain
    whenDeleted: Retain
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossipd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: gossipd}
