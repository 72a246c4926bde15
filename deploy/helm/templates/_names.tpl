{{- define "quorumfence.name" -}}
{{ .Release.Name | trunc 48 | trimSuffix "-" }}
{{- end }}

{{- define "quorumfence.labels" -}}
app.kubernetes.io/name: quorumfence
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The controllers' Services and budget must not select the agents. */}}
{{- define "quorumfence.agentLabels" -}}
app.kubernetes.io/name: quorumfence-agent
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Every controller's address, separated by blanks. */}}
{{- define "quorumfence.addresses" -}}
{{- $name := include "quorumfence.name" . }}
{{- $all := .Values.addresses }}
{{- if not $all }}
{{- range until (int .Values.replicas) }}
{{- $all = append $all (printf "%s-%d.%s.%s.svc:7420" $name . $name $.Release.Namespace) }}
{{- end }}
{{- else if ne (len $all) (int .Values.replicas) }}
{{- fail "addresses needs one entry for each replica" }}
{{- end }}
{{- join " " $all }}
{{- end }}
