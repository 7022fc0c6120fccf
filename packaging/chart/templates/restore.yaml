{{- /* A hook restores a cluster of one into the volume of the first pod. The other pods join it. */}}
{{- if and .Values.restore.url .Release.IsInstall }}
{{- $name := include "quorate.name" . }}
{{- $peerUrl := printf "%s://%s-0.%s:2380" (include "quorate.peerScheme" .) $name (include "quorate.domain" .) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name }}
{{- fail (printf "a restore needs new volumes, but the claim %s exists: delete the old claims, or use another name" .metadata.name) }}
{{- end }}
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
---
# The restored keys have the size and the token of the old release. This is no hook, because `helm install --wait` would run it only
# after all pods have joined.
{{- $size := list "autopilot" "set-size" (toString .Values.replicas) }}
{{- $token := list "put" "/quorate/cluster/token" (include "quorate.token" .) }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "quorate.metadata" (list . "-adopt") | nindent 2 }}
spec:
  backoffLimit: 40
  template: {{- include "quorate.etcdctlPod" (list . "OnFailure" (dict "size" $size "token" $token)) | nindent 4 }}
{{- end }}
