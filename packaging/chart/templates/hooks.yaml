{{- if .Values.hooks.check }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) }}
{{- /* A tool that only renders the chart can't see the running release. But nothing grows to one replica. */}}
{{- $shrinks := lt (int .Values.replicas) (int ($running.spec).replicas) }}
{{- $mayShrink := or $shrinks (and (not $running) (eq (int .Values.replicas) 1)) }}
---
# A StatefulSet restarts its highest pod even if a lower one is down, which can cost the majority.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    {{- /* Pods that are to go must not fail it, so then it follows the resize. They may never have started. */}}
    helm.sh/hook-weight: {{ $mayShrink | ternary "1" "-1" | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  activeDeadlineSeconds: 240
  {{- /* Members must answer clients, and be in touch with their peers. `endpoint health` would also refuse the upgrade that raises the
  quota after an alarm. */}}
  {{- $ready := list "member" "ready" }}
  {{- /* Members up to 0.4.0 can't check everything, and only this upgrade changes that. */}}
  {{- if not (dig "metadata" "annotations" "quorate/checks-all" "" $running) }}
  {{- $ready = append $ready "--allow-unchecked" }}
  {{- end }}
  {{- $checks := dict "check" (list "endpoint" "status" "--cluster") "ready" $ready }}
  {{- /* Two replicas may grow or shrink, and `member ready` refuses two voters below the size in either order. They have no failure to
  spare anyway, and the resize fails unless they work. From three voters on, missing ones don't count. */}}
  {{- if and (not $running) (eq (int .Values.replicas) 2) .Values.hooks.resize }}
  {{- $checks = omit $checks "ready" }}
  {{- end }}
  template: {{- include "quorate.etcdctlPod" (list . "Never" $checks) | nindent 4 }}
{{- end }}
{{- if .Values.hooks.resize }}
{{- $resize := include "quorate.resize" . | fromJsonArray }}
---
# Members must leave the cluster before their pods stop.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-resize") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  # It must not remove members long after Helm has given up.
  activeDeadlineSeconds: 240
  template: {{- include "quorate.etcdctlPod" (list . "Never" (dict "resize" $resize)) | nindent 4 }}
{{- end }}
