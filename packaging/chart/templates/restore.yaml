{{- /* A hook restores a cluster of one into the first new volume. The other pods join it. */}}
{{- if and (include "quorate.restores" .) .Release.IsInstall }}
{{- $name := include "quorate.name" . }}
{{- $sources := .Values.restore.claims | default list }}
{{- $existing := include "quorate.claims" . | fromJsonArray }}
{{- range $existing }}
{{- if not (has (printf "data-%s-%s" $name .) $sources) }}
{{- $remedy := ternary "delete it if it is empty, or add it to restore.claims" "delete the old claims, or use another name" (not (empty $sources)) }}
{{- fail (printf "a restore needs new volumes, but the claim data-%s-%s exists: %s" $name . $remedy) }}
{{- end }}
{{- end }}

{{- /* The Job would wait for ever for such a claim. A tool that only renders the chart gets no list of claims. */}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- range $sources }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .) }}
{{- fail (printf "restore.claims names %s, which does not exist" .) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A pod whose claim is a source starts as a member of the old cluster. Such pods must not have a majority. */}}
{{- $new := list }}
{{- range until (int .Values.replicas) }}
{{- if not (has (printf "data-%s-%d" $name .) $sources) }}
{{- $new = append $new (printf "%s-%d" $name .) }}
{{- end }}
{{- end }}
{{- if lt (mul 2 (len $new)) (int .Values.replicas) }}
{{- fail "restore.claims names the claims of most pods, which may start the old cluster again: install without restore.claims, or use another name" }}
{{- end }}
{{- $pod := first $new }}
{{- $peerUrl := printf "%s://%s.%s:2380" (include "quorate.peerScheme" .) $pod (include "quorate.domain" .) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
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
    {{- /* The log of a recovery says what may be lost. */}}
    helm.sh/hook-delete-policy: before-hook-creation{{ if not $sources }},hook-succeeded{{ end }}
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
          command: {{ if $sources }}[etcdutl, recover, --yes]{{ else }}[etcdutl, archive, restore]{{ end }}
          args:
            {{- range $sources }}
            - {{ printf "/var/lib/etcd-old/%s/data" . | quote }}
            {{- else }}
            - {{ quote .Values.restore.url }}
            {{- end }}
            {{- if and $sources .Values.restore.url }}
            - {{ print "--archive=" .Values.restore.url | quote }}
            {{- end }}
            - --data-dir=/var/lib/etcd/data
            - --name={{ $pod }}
            - --initial-cluster={{ $pod }}={{ $peerUrl }}
            - --initial-advertise-peer-urls={{ $peerUrl }}
            # Each restore gets another cluster ID.
            - --initial-cluster-token=$(POD_UID)
            {{- if and .Values.restore.url .Values.archive.keySecret }}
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
            {{- range $number, $claim := $sources }}
            - {name: old-{{ $number }}, mountPath: {{ print "/var/lib/etcd-old/" $claim | quote }}, readOnly: true}
            {{- end }}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $pod }}}}
        {{- range $number, $claim := $sources }}
        - {name: old-{{ $number }}, persistentVolumeClaim: {claimName: {{ quote $claim }}}}
        {{- end }}
        {{- include "quorate.volumes" (list . "archive") | trim | nindent 8 }}
{{- end }}
