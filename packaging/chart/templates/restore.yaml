{{- /* A hook restores a cluster of one into the volume of the first pod. The other pods join it. */}}
{{- if and .Values.restore.url .Release.IsInstall }}
{{- $name := include "quorate.name" . }}
{{- $peerUrl := printf "%s://%s-0.%s:2380" (include "quorate.peerScheme" .) $name (include "quorate.domain" .) }}
{{- range include "quorate.claims" . | fromJsonArray }}
{{- fail (printf "a restore needs new volumes, but the claim data-%s-%s exists: delete the old claims, or use another name" $name .) }}
{{- end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "quorate.memberSelector" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    # The default policy would delete an existing claim.
    helm.sh/hook-delete-policy: hook-failed
spec: {{- include "quorate.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-restore") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels: {{- include "quorate.jobLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.jobAnnotations }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      {{- /* The volume may stay on the node of this pod. */}}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "quorate.container" . | nindent 10 }}
          {{- /* It builds the database of a member, and ends before the members start. */}}
          resources: {{ toJson .Values.resources }}
          command: [etcdutl, archive, restore]
          args:
            - {{ quote .Values.restore.url }}
            - --data-dir=/var/lib/etcd/data
            - --name={{ $name }}-0
            - --initial-cluster={{ $name }}-0={{ $peerUrl }}
            - --initial-advertise-peer-urls={{ $peerUrl }}
            # Each restore gets another cluster ID.
            - --initial-cluster-token=$(POD_UID)
            {{- if .Values.archive.keySecret }}
            - --key-file=/etc/quorate/archive/key
            {{- end }}
            {{- with .Values.restore.toTime }}
            - {{ print "--to-time=" . | quote }}
            {{- end }}
            {{- with .Values.restore.toRevision }}
            - --to-revision={{ int64 . }}
            {{- end }}
          {{- with .Values.archive.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          volumeMounts: {{- include "quorate.mounts" (list . "archive") | nindent 12 }}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-0}}
        {{- include "quorate.volumes" (list . "archive") | trim | nindent 8 }}
{{- end }}
