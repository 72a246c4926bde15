{{- $name := include "quorumfence.name" . }}
# Controllers need each other to become ready, so these Services also name those that are not.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorumfence.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorumfence.labels" . | nindent 4 }}
  ports:
    - {name: cluster, port: 7420, targetPort: cluster}
    - {name: metrics, port: 7421, targetPort: metrics}
{{- range $number, $address := .Values.addresses }}
{{- $port := splitList ":" $address | last | int }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $number }}
  labels: {{- include "quorumfence.labels" $ | nindent 4 }}
  {{- if lt $number (len $.Values.service.annotations) }}
  annotations: {{ index $.Values.service.annotations $number | toJson }}
  {{- end }}
spec:
  type: {{ $.Values.service.type }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $number }}
  ports:
    - name: cluster
      port: {{ $port }}
      targetPort: cluster
      {{- if eq $.Values.service.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
