{{- if (.Values.agents).enabled }}
{{- $name := printf "%s-agent" (include "quorumfence.name" .) }}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toString) }}
{{- if not .Values.addresses }}
{{- fail "agents need addresses, because they must reach the controllers while Kubernetes' own network is down" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "quorumfence.agentLabels" . | nindent 4 }}
data:
  prepare-agent.sh: {{ .Files.Get "files/prepare-agent.sh" | toJson }}
  50-values.toml: {{ .Values.agents.config | toJson }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorumfence.agentLabels" . | nindent 4 }}
spec:
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "quorumfence.agentLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorumfence.agentLabels" . | nindent 8 }}
      annotations:
        checksum/config: {{ .Values.agents.config | sha256sum }}
    spec:
      # Heartbeats come from the host's own address. The agent sees nova-compute, and the guard's installer libvirt.
      hostNetwork: true
      hostPID: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      priorityClassName: {{ .Values.agents.priorityClassName | quote }}
      nodeSelector: {{ toJson .Values.agents.nodeSelector }}
      tolerations: {{ toJson .Values.agents.tolerations }}
      # Only root may use libvirt's socket there. It needs no capability.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: prepare
          image: {{ $image }}
          command: [/bin/sh, /etc/quorumfence/agent.d/prepare-agent.sh]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: ADDRESSES
              value: {{ include "quorumfence.addresses" . | quote }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /etc/quorumfence/agent.d}
            - {name: token, mountPath: /etc/quorumfence/token}
            - {name: data, mountPath: /var/lib/quorumfence-agent}
            - {name: guard, mountPath: /var/lib/quorumfence-guard}
            - {name: hooks, mountPath: /etc/libvirt/hooks}
            - {name: libvirt, mountPath: /run/libvirt, readOnly: true}
            - {name: marks, mountPath: /run/quorumfence-guard, readOnly: true}
      containers:
        - name: agent
          image: {{ $image }}
          command: [/usr/bin/quorumfence, agent, run, --config, /var/lib/quorumfence-agent/agent.toml]
          resources: {{ toJson .Values.agents.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /etc/quorumfence/agent.d}
            - {name: data, mountPath: /var/lib/quorumfence-agent}
            - {name: guard, mountPath: /var/lib/quorumfence-guard, readOnly: true}
            - {name: hooks, mountPath: /etc/libvirt/hooks, readOnly: true}
            - {name: libvirt, mountPath: /run/libvirt}
            # 'agent guard allow' writes here.
            - {name: marks, mountPath: /run/quorumfence-guard}
            - {name: nova, mountPath: /var/lib/nova, readOnly: true, mountPropagation: HostToContainer}
            - {name: private, mountPath: /tmp}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: token
          secret:
            secretName: {{ required "agents.tokenSecret is needed" .Values.agents.tokenSecret }}
            optional: true
        - name: private
          emptyDir:
            medium: Memory
        - {name: data, hostPath: {path: /var/lib/quorumfence-agent, type: DirectoryOrCreate}}
        - {name: guard, hostPath: {path: /var/lib/quorumfence-guard, type: DirectoryOrCreate}}
        - {name: hooks, hostPath: {path: /etc/libvirt/hooks, type: DirectoryOrCreate}}
        - {name: libvirt, hostPath: {path: /run/libvirt, type: DirectoryOrCreate}}
        - {name: marks, hostPath: {path: /run/quorumfence-guard, type: DirectoryOrCreate}}
        - {name: nova, hostPath: {path: /var/lib/nova, type: DirectoryOrCreate}}
{{- end }}
