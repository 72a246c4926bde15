apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "quorumfence.name" . }}
  labels: {{- include "quorumfence.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorumfence.labels" . | nindent 6 }}
