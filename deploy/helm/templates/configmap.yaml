apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorumfence.name" . }}
  labels: {{- include "quorumfence.labels" . | nindent 4 }}
data:
  start.sh: {{ .Files.Get "files/start.sh" | toJson }}
  10-probes.toml: |
    metrics_listen = "0.0.0.0:7421"
  50-values.toml: {{ .Values.config | toJson }}
