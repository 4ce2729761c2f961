# Runs the service as a Deployment. Put its binary into an image as the entry point, and update "image" below.
# Add your own Service for HTTP clients, and give the nodes a shared key (Config.Keys) unless the network is trusted.
#
# If no pod is ready, a new pod waits for all others that have an address, because they may hold the only copy of the data.
# If those are broken or their machine is lost, tell one waiting pod to go on without them:
#   kubectl create --raw '/api/v1/namespaces/default/pods/POD:8080/proxy/ready?bootstrap' -f /dev/null
# A service that can rebuild its data should uncomment -bootstrap below. It then never needs that step.
apiVersion: v1
kind: Service
metadata:
  name: jobs-gossip
spec:
  clusterIP: None
  publishNotReadyAddresses: true # pods must find each other in order to become ready
  selector: {app: jobs}
  ports: [{name: gossip, port: 7946}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: jobs
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1} # an old pod stops only once a new one is ready
  selector:
    matchLabels: {app: jobs}
  template:
    metadata:
      labels: {app: jobs}
    spec:
      terminationGracePeriodSeconds: 30 # longer than preStop and the timeouts of the HTTP server and the node together
      topologySpreadConstraints: # the data is only in memory, so one machine must not have all copies
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: jobs}
          matchLabelKeys: [pod-template-hash] # ignores the pods that an update is about to stop
      containers:
        - name: jobs
          image: jobs
          args:
            - -name=$(POD_NAME)
            - -size=4 # replicas plus maxSurge
            # - -bootstrap # chooses availability: a pod that reaches no other becomes ready without their data
            - jobs-gossip:7946
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{name: gossip, containerPort: 7946}, {name: http, containerPort: 8080}]
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
          lifecycle:
            preStop: {sleep: {seconds: 5}} # lets load balancers stop sending HTTP requests; gossip does not need it
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jobs
spec:
  maxUnavailable: 1 # draining machines evicts the next pod only once the replacement of the previous one has the data
  selector:
    matchLabels: {app: jobs}
