# Build the image from the Containerfile, and push it to your registry.
image:
  # Required, such as registry.example/levada.
  repository: ""
  # By default, the version of the chart. Quote a tag such as "1.0" or "007", which YAML would read as 1 or 7.
  tag: ""
  pullSecrets: []

# The name of the StatefulSet and its Service. By default, that of the release, and RELEASE-levada as a dependency.
# Another name gives an installed release new, empty volumes.
fullnameOverride: ""

# At least 3. Before you lower the number, also with `helm rollback`, drain and remove the last nodes.
replicas: 3

# Run the pods without the broker, to recover a quorum or to restore a backup. Delete the pods after each change of this value.
maintenance: false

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
  # Load balancers need tlsSecret. Set this instead if something else encrypts the connections, such as the load balancers.
  allowPlaintext: false

# Keep the feature level until `levada cluster finalize`, so that `helm rollback` works.
holdUpgrade: true
# Move replicas to new pods.
autoRebalance: true
# Further flags of `levada serve`, such as --store-url=s3://bucket/levada.
extraArgs: []
# Further variables, in the form of a container's `env`.
extraEnv: []

# Before a pod stops, it waits at most so long for the other nodes, with `levada cluster describe --wait`.
stopWaitSeconds: 120
# A pod then serves for so long after it has left the Service, until all proxies know that.
stopDelaySeconds: 5
clusterDomain: cluster.local
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, the pods prefer different machines.
affinity: {}
# Merged into the template of the pods, such as `metadata.labels` or `spec.securityContext`. "" or null removes a field that the chart
# sets; in a parent chart, use "". Containers, variables, ports and volumes are merged by their name, and mounts by their path. Other lists
# are replaced. The broker's container has the name `levada`.
podTemplate: {}
