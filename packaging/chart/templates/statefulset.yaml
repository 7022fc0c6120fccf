{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- $client := include "quorate.clientScheme" . }}
{{- $peer := include "quorate.peerScheme" . }}
{{- $folders := list . "client" "peer" "root" "jwt" "archive" }}
{{- $members := dict "matchLabels" (include "quorate.memberSelector" . | fromYaml) | toJson -}}
# The size is not in the pod template, so that changing it restarts no member.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (list . "-size") | nindent 2 }}
{{- /* Without a size, the members never found an empty cluster in place of the restored one. */}}
{{- if not (include "quorate.restores" .) }}
data:
  ETCD_CLUSTER_SIZE: {{ quote .Values.replicas }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  annotations:
    # Tells the check before an upgrade that these members can make all its tests.
    quorate/checks-all: "true"
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  # No member is ready before a majority runs.
  podManagementPolicy: Parallel
  selector: {{ $members }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {{- include "quorate.claim" . | nindent 8 }}
  template:
    metadata:
      labels:
        {{- include "quorate.memberSelector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      affinity: {{ include "quorate.affinity" . }}
      containers:
        - name: etcd
          {{- include "quorate.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          command: [etcd]
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/etcd/data
            - --listen-client-urls={{ $client }}://0.0.0.0:2379
            - --listen-peer-urls={{ $peer }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls={{ $client }}://$(POD_NAME).{{ $domain }}:2379
            - --initial-advertise-peer-urls={{ $peer }}://$(POD_NAME).{{ $domain }}:2380
            - --initial-cluster-token={{ include "quorate.token" . }}
            - --join={{ $client }}://{{ $domain }}:2379
            - --autopilot
            - --autopilot-dead-after={{ .Values.autopilot.deadAfter }}
            - --autopilot-stable-after={{ .Values.autopilot.stableAfter }}
            {{- if .Values.autopilot.liftNospace }}
            - --autopilot-lift-nospace
            {{- end }}
            {{- if .Values.tls.client.enabled }}
            - --cert-file=/etc/quorate/client/tls.crt
            - --key-file=/etc/quorate/client/tls.key
            - --join-trusted-ca-file=/etc/quorate/client/ca.crt
            {{- end }}
            {{- if .Values.tls.client.requireCertificates }}
            - --client-cert-auth
            - --trusted-ca-file=/etc/quorate/client/ca.crt
            {{- end }}
            {{- if .Values.tls.peer.enabled }}
            - --peer-cert-file=/etc/quorate/peer/tls.crt
            - --peer-key-file=/etc/quorate/peer/tls.key
            - --peer-trusted-ca-file=/etc/quorate/peer/ca.crt
            - --peer-client-cert-auth
            {{- if not .Values.tls.peer.secret }}
            # A peer is known by its common name, because DNS learns the address of a new pod late.
            - --peer-cert-allowed-cn={{ include "quorate.commonName" (list . "peer") }}
            - --peer-skip-client-san-verification
            {{- end }}
            {{- end }}
            {{- if .Values.auth.secret }}
            - --enable-auth
            - --root-password-file=/etc/quorate/root/password
            {{- end }}
            {{- if .Values.auth.jwt.secret }}
            - {{ print "--auth-token=jwt,priv-key=/etc/quorate/jwt/key," .Values.auth.jwt.options | quote }}
            {{- end }}
            {{- if .Values.archive.url }}
            - {{ print "--archive-to=" .Values.archive.url | quote }}
            - --archive-retention={{ .Values.archive.retention }}
            {{- if .Values.archive.keySecret }}
            - --archive-key-file=/etc/quorate/archive/key
            {{- end }}
            {{- end }}
            {{- if .Values.console.enabled }}
            - --listen-console-urls=http://127.0.0.1:2383
            {{- end }}
            {{- if .Values.console.write }}
            - --console-write
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-size}
            {{- with .Values.archive.credentialsSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCDCTL_ENDPOINTS, value: "{{ $client }}://$(POD_NAME).{{ $domain }}:2379"}
            {{- /* `kubectl exec` can't unset a variable, and etcdctl refuses a flag beside its variable. */}}
            - {name: ETCDCTL_PREFER_FLAGS, value: "true"}
            {{- include "quorate.etcdctlEnv" . | trim | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A member may need long to load or to receive a large database.
          startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 900}
          livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 12}
          readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}
          volumeMounts: {{- include "quorate.mounts" $folders | nindent 12 }}
      {{- with include "quorate.volumes" $folders | trim }}
      volumes: {{- . | nindent 8 }}
      {{- end }}
