{{- define "levada.selector" -}}
app.kubernetes.io/name: levada
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "levada.secret" -}}
{{ .Values.existingSecret | default .Release.Name }}
{{- end }}

{{/* A pod has the name POD.DOMAIN. */}}
{{- define "levada.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first three pods found the cluster. The list never changes, so growing restarts no pod. */}}
{{- define "levada.founders" -}}
{{- range $index := until 3 }}
{{- if $index }},{{ end }}{{ $.Release.Name }}-{{ $index }}.{{ include "levada.domain" $ }}:{{ $.Values.ports.http }}
{{- end }}
{{- end }}
