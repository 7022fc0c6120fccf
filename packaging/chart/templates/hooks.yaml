{{- if .Values.hooks.check }}
---
# A StatefulSet restarts its highest pod even if a lower one is down, which can cost the majority.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  activeDeadlineSeconds: 240
  {{- /* `endpoint health` would also refuse the upgrade that raises the quota after an alarm. */}}
  template: {{- include "quorate.etcdctlPod" (list . "Never" (dict "check" (list "endpoint" "status" "--cluster"))) | nindent 4 }}
{{- end }}
{{- if .Values.hooks.resize }}
{{- $kept := list }}
{{- range until (int .Values.replicas) }}
{{- $kept = append $kept (printf "%s-%d" (include "quorate.name" $) .) }}
{{- end }}
{{- $resize := list "autopilot" "set-size" (toString .Values.replicas) (print "--keep=" (join "," $kept)) "--wait=2m" }}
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
