# Build the image from the Containerfile, and push it to your registry.
image:
  # Required, such as registry.example/levada.
  repository: ""
  # By default, the version of the chart.
  tag: ""
  pullSecrets: []

# At least 3. Before you lower the number, drain and remove the last nodes.
replicas: 3

# Each node derives its budgets from the limit.
resources:
  requests:
    cpu: 1
  limits:
    memory: 2Gi

# The volume of each node. Kubernetes rejects a later change of these values.
storage:
  size: 50Gi
  className: ""

# A Secret with the keys join-secret and admin-token. All its keys are files in /etc/levada/secrets. Without it, the chart makes one.
existingSecret: ""
# A Secret of the type kubernetes.io/tls, for HTTP and Kafka clients. The nodes call each other over TLS also without it.
tlsSecret: ""

ports:
  http: 8080
  kafka: 9092
  externalKafka: 9094

# For Kafka clients outside Kubernetes. With a domain, each pod gets a Service, to which your DNS must point the name POD.DOMAIN.
externalKafka:
  domain: ""
  serviceType: LoadBalancer
  annotations: {}

# Keep the feature level until `levada cluster finalize`, so that `helm rollback` works.
holdUpgrade: true
# Move replicas to new pods.
autoRebalance: true
# Further flags of `levada serve`, such as --store-url=s3://bucket/levada.
extraArgs: []
# Further variables, in the form of a container's `env`.
extraEnv: []

# A pod serves for so long after it has left the Service, until all proxies know that.
stopDelaySeconds: 5
clusterDomain: cluster.local
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, the pods prefer different machines.
affinity: {}
