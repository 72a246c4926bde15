{{- $name := include "quorumfence.name" . }}
{{- if not (has (int .Values.replicas) (list 1 3 5 7)) }}
{{- fail "replicas must be 1, 3, 5 or 7" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorumfence.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # A controller is ready only with a quorum, so after an outage they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "quorumfence.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorumfence.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      priorityClassName: {{ .Values.priorityClassName | quote }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorumfence.labels" . | nindent 18 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7420
        runAsGroup: 7420
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
        sysctls:
          - name: net.ipv4.ping_group_range
            value: 7420 7420
      containers:
        - name: controller
          image: {{ required "image.repository is needed" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          command: [/bin/sh, /etc/quorumfence/controller.d/start.sh]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CLUSTER_NAME
              value: {{ .Values.clusterName | quote }}
            - name: ADDRESSES
              value: {{ include "quorumfence.addresses" . | quote }}
            - name: OPERATOR_SECRET
              value: {{ $name }}-operator
            - name: QUORUMFENCE_CONTEXT
              value: /var/lib/quorumfence/data/operator.toml
          ports:
            - name: cluster
              containerPort: 7420
            - name: metrics
              containerPort: 7421
          # A large store takes its time to open, and a new controller waits for the first.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorumfence}
            - {name: config, mountPath: /etc/quorumfence/controller.d}
            - {name: private, mountPath: /tmp}
            {{- if .Values.secretName }}
            - {name: secrets, mountPath: /etc/quorumfence/mounted}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: private
          emptyDir:
            medium: Memory
        {{- if .Values.secretName }}
        - name: secrets
          secret:
            secretName: {{ .Values.secretName }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
