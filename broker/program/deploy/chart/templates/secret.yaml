{{- if not .Values.existingSecret }}
{{- $name := include "levada.name" . }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "levada.selector" . | nindent 4 }}
  annotations:
    # The volumes outlive the release too, and they know this token.
    helm.sh/resource-policy: keep
data:
  {{- if $stored }}
  {{- toYaml $stored | nindent 2 }}
  {{- else }}
  join-secret: {{ randAlphaNum 48 | b64enc }}
  admin-token: {{ printf "lvd_%s_%s" (randAlphaNum 16 | sha256sum | trunc 16) (randAlphaNum 64 | sha256sum) | b64enc }}
  {{- end }}
{{- end }}
