# Runs the program as a Deployment. Put its binary into an image as the entry point, and update "image" below.
# Create the key that the pods share, and the URL of the database:
#   kubectl create secret generic settings --from-literal=key="$(openssl rand -hex 32)" --from-literal=url="$DATABASE_URL"
# The pods talk only to the database, so they need no headless Service, no volume and no operator after an outage.
# For your clients, add a Service for the port "http", and list them in the NetworkPolicy below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: settings
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1} # an old pod stops only once a new one is ready
  selector:
    matchLabels: {app: settings}
  template:
    metadata:
      labels: {app: settings}
    spec:
      terminationGracePeriodSeconds: 30 # longer than preStop and the program's 20 s together
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      # Spreads the pods over zones and machines, because no new pod can start while the database is down.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: settings}
          matchLabelKeys: [pod-template-hash] # ignores the pods that an update is about to stop
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: settings}
                matchLabelKeys: [pod-template-hash]
      containers:
        - name: settings
          image: settings
          env:
            - {name: LISTEN, value: ":8080"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: CLUSTER_KEY, valueFrom: {secretKeyRef: {name: settings, key: key}}}
            - {name: DATABASE_URL, valueFrom: {secretKeyRef: {name: settings, key: url}}}
          ports: [{name: http, containerPort: 8080}]
          # Do not use this as a liveness probe: it fails while a pod reads the table, and a restart would begin that again.
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
          lifecycle:
            preStop: {sleep: {seconds: 5}} # lets load balancers stop sending HTTP requests
          resources:
            requests: {cpu: 50m, memory: 256Mi}
            limits: {memory: 256Mi} # the node then refuses writes beyond about 50 MB of entries
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: settings
spec:
  maxUnavailable: 1 # draining machines evicts the next pod only once the replacement of the previous one is ready
  selector:
    matchLabels: {app: settings}
---
# The routes have no authentication, so only pods with this label may connect. The kubelet's probe is always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: settings
spec:
  podSelector:
    matchLabels: {app: settings}
  ingress:
    - from: [{podSelector: {matchLabels: {settings-client: "true"}}}]
