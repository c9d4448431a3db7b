{{/* The template of the pods, before `podTemplate`. With --reuse-values, values that an earlier chart lacks are missing. */}}
{{- define "levada.pod" -}}
{{- $host := printf "$(POD_NAME).%s" (include "levada.domain" .) }}
{{- $ports := .Values.ports }}
{{- $external := .Values.externalKafka.domain }}
{{- $image := required "set image.repository to the image that you have built from the Containerfile" .Values.image.repository }}
{{- $tag := .Values.image.tag }}
{{- /* Helm reads a number from a file as a float, and would print 2.0270101e+07. */}}
{{- if kindIs "float64" $tag }}{{ $tag = int64 $tag }}{{ else if eq (toString $tag) "" "<nil>" }}{{ $tag = .Chart.AppVersion }}{{ end }}
{{- $wait := int (dig "stopWaitSeconds" 120 .Values.AsMap) }}
metadata:
  labels: {{- include "levada.selector" . | nindent 4 }}
  annotations: {{- toYaml .Values.podAnnotations | nindent 4 }}
spec:
  # Their variables would begin with LEVADA_, as the options do.
  enableServiceLinks: false
  automountServiceAccountToken: false
  serviceAccountName: {{ .Values.serviceAccountName | quote }}
  terminationGracePeriodSeconds: {{ add $wait .Values.stopDelaySeconds 120 }}
  imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 4 }}
  nodeSelector: {{- toYaml .Values.nodeSelector | nindent 4 }}
  tolerations: {{- toYaml .Values.tolerations | nindent 4 }}
  affinity:
    {{- if .Values.affinity }}
    {{- toYaml .Values.affinity | nindent 4 }}
    {{- else }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "levada.selector" . | nindent 16 }}
    {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    # Otherwise each start would visit all files, and open the private ones to the group.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: levada
      image: "{{ $image }}:{{ $tag }}"
      command: [levada, serve]
      args:
        - --listen=0.0.0.0:{{ $ports.http }}
        - --advertise={{ $host }}:{{ $ports.http }}
        {{- if $external }}
        - --kafka-listen=0.0.0.0:{{ $ports.kafka }},external=0.0.0.0:{{ $ports.externalKafka }}
        - --kafka-advertise={{ $host }}:{{ $ports.kafka }},external=$(POD_NAME).{{ $external }}:{{ $ports.externalKafka }}
        {{- else }}
        - --kafka-listen=0.0.0.0:{{ $ports.kafka }}
        - --kafka-advertise={{ $host }}:{{ $ports.kafka }}
        {{- end }}
        - --join={{ include "levada.founders" . }}
        - --join-secret-file=/etc/levada/secrets/join-secret
        - --auth=on
        - --admin-token-file=/etc/levada/secrets/admin-token
        {{- if .Values.tlsSecret }}
        - --tls-cert=/etc/levada/tls/tls.crt
        - --tls-key=/etc/levada/tls/tls.key
        {{- end }}
        - --hold-upgrade={{ .Values.holdUpgrade }}
        - --auto-rebalance={{ .Values.autoRebalance }}
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        # With these two, commands in the container find the node and its operator token.
        - {name: LEVADA_DATA_DIR, value: /var/lib/levada/data}
        - {name: LEVADA_URL, value: "http://127.0.0.1:{{ $ports.http }}"}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: http, containerPort: {{ $ports.http }}}
        - {name: kafka, containerPort: {{ $ports.kafka }}}
        {{- if $external }}
        - {name: external-kafka, containerPort: {{ $ports.externalKafka }}}
        {{- end }}
      # It also succeeds during a long recovery, and without a quorum. Neither probe needs TLS or a login.
      livenessProbe:
        httpGet: {path: /healthz, port: http}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: "/readyz?in_sync=true", port: http}
        periodSeconds: 2
        timeoutSeconds: 5
      lifecycle:
        preStop:
          # An update deletes a pod also while another pod is down: the disruption budget applies only to evictions.
          exec:
            command: [sh, -c, "levada cluster describe --wait {{ $wait }}; sleep {{ int .Values.stopDelaySeconds }}"]
      resources: {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/levada}
        - {name: secrets, mountPath: /etc/levada/secrets, readOnly: true}
        {{- if .Values.tlsSecret }}
        - {name: tls, mountPath: /etc/levada/tls, readOnly: true}
        {{- end }}
  volumes:
    - name: secrets
      secret: {secretName: {{ include "levada.secret" . | quote }}}
    {{- with .Values.tlsSecret }}
    - name: tls
      secret: {secretName: {{ quote . }}}
    {{- end }}
{{- end }}

{{/* What `maintenance` changes. Without the named ports, the Services send no client to the pod, although it is ready. */}}
{{- define "levada.maintenance" -}}
spec:
  containers:
    - name: levada
      # The first process of a container ignores SIGTERM, unless it has a handler.
      command: [sh, -c, "trap 'kill $!; exit 0' TERM; sleep infinity & wait"]
      args: null
      ports: null
      startupProbe: null
      livenessProbe: null
      readinessProbe: null
      lifecycle: null
{{- end }}
