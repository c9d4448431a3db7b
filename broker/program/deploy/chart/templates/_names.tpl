{{/*
The name of the StatefulSet, and the beginning of all other names. Kubernetes finds the volumes by it, so it must never change for an
installed release. A dependency adds the chart's name or alias, unless it has the bare name, which version 0.2.0 gives it.
*/}}
{{- define "levada.name" -}}
{{- $name := .Release.Name }}
{{- if .Values.fullnameOverride }}
  {{- $name = .Values.fullnameOverride }}
{{- else if contains "/charts/" .Template.BasePath }}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
  {{- $owners := list (dig "spec" "selector" "matchLabels" "app.kubernetes.io/name" "" $set) (dig "metadata" "labels" "app.kubernetes.io/name" "" $claim) }}
  {{- if not (has "levada" $owners) }}
    {{- $name = printf "%s-%s" $name (.Chart.Name | lower | replace "_" "-") }}
  {{- end }}
{{- end }}
{{- if gt (len $name) 52 }}
  {{- fail (printf "the name %s is too long: a StatefulSet gets no pods with more than 52 characters; set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* It has the whole name, so that two aliases in one release do not select each other's pods. */}}
{{- define "levada.selector" -}}
app.kubernetes.io/name: levada
app.kubernetes.io/instance: {{ include "levada.name" . | quote }}
{{- end }}

{{- define "levada.secret" -}}
{{ .Values.existingSecret | default (include "levada.name" .) }}
{{- end }}

{{/* A pod has the name POD.DOMAIN. */}}
{{- define "levada.domain" -}}
{{ include "levada.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first three pods found the cluster. The list never changes, so growing restarts no pod. */}}
{{- define "levada.founders" -}}
{{- range $index := until 3 }}
{{- if $index }},{{ end }}{{ include "levada.name" $ }}-{{ $index }}.{{ include "levada.domain" $ }}:{{ $.Values.ports.http }}
{{- end }}
{{- end }}
