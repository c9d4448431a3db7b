{{- $name := include "levada.name" . -}}
# For HTTP clients, and for the first connection of Kafka clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "levada.selector" . | nindent 4 }}
spec:
  selector: {{- include "levada.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.ports.http }}, targetPort: http}
    - {name: kafka, port: {{ .Values.ports.kafka }}, targetPort: kafka}
---
# Gives each pod its name. A node gets ready only after the others have reached it by that name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "levada.selector" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "levada.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.ports.http }}, targetPort: http}
    - {name: kafka, port: {{ .Values.ports.kafka }}, targetPort: kafka}
{{- if .Values.externalKafka.domain }}
{{- if and (eq .Values.externalKafka.serviceType "LoadBalancer") (not .Values.tlsSecret) (not .Values.externalKafka.allowPlaintext) }}
{{- fail "the load balancers of externalKafka.domain would carry tokens and records in plain text: set tlsSecret, or externalKafka.allowPlaintext=true if something else encrypts them" }}
{{- end }}
{{- range $index := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name $index }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels: {{- include "levada.selector" $ | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $.Values.externalKafka.domain }}
    {{- with $.Values.externalKafka.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  type: {{ $.Values.externalKafka.serviceType }}
  # A node can lead some partitions while it still copies others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - {name: kafka, port: {{ $.Values.ports.externalKafka }}, targetPort: external-kafka}
{{- end }}
{{- end }}
