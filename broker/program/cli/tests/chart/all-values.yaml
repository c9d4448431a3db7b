# Takes each branch of the templates that the default values leave out.
image: {repository: registry.example/levada, tag: next, pullSecrets: [{name: registry}]}
replicas: 5
storage: {className: fast}
existingSecret: secrets
tlsSecret: certificate
externalKafka: {domain: kafka.example, annotations: {team: shop}}
extraArgs: [--voters=5]
extraEnv: [{name: LEVADA_LOG_FORMAT, value: json}]
serviceAccountName: levada
podAnnotations: {team: shop}
nodeSelector: {disk: fast}
tolerations: [{key: brokers, operator: Exists}]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: topology.kubernetes.io/zone
        labelSelector: {matchLabels: {app.kubernetes.io/name: levada}}
podTemplate:
  spec:
    securityContext: {fsGroup: null}
    containers:
      - name: levada
        livenessProbe: {failureThreshold: 12}
        volumeMounts: [{name: data, mountPath: /tmp, subPath: tmp}]
