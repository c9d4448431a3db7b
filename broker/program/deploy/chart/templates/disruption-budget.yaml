apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "levada.name" . }}
  labels: {{- include "levada.selector" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "levada.selector" . | nindent 6 }}
