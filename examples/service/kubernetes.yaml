# Runs the service as a Deployment. Build an image from this directory, and update "image" below.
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
      terminationGracePeriodSeconds: 30 # longer than preStop and the timeout of Shutdown together
      containers:
        - name: jobs
          image: jobs
          args: ["-name=$(POD_NAME)", "jobs-gossip:7946"]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{name: gossip, containerPort: 7946}, {name: http, containerPort: 8080}]
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
          lifecycle:
            preStop: {sleep: {seconds: 5}} # lets load balancers stop sending HTTP requests; gossip does not need it
