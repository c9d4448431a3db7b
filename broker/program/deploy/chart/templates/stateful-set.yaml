{{- $name := include "levada.name" . }}
{{- $pod := include "levada.pod" . | fromYaml }}
{{- with $pod.Error }}{{ fail . }}{{ end }}
{{- include "levada.merge" (list $pod (.Values.podTemplate | default dict | deepCopy)) }}
{{- if .Values.maintenance }}
{{- include "levada.merge" (list $pod (include "levada.maintenance" . | fromYaml)) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "levada.selector" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node gets ready alone. An update still restarts one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "levada.selector" . | nindent 6 }}
  template: {{- toYaml $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
