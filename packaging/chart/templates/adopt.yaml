{{- /* Restored keys and old volumes have the size of an earlier release, which counts until a Job stores the new one. */}}
{{- if .Release.IsInstall }}
{{- $name := include "quorate.name" . }}
{{- $restores := include "quorate.restores" . }}
{{- $earlier := 0 }}
{{- range include "quorate.claims" . | fromJsonArray }}
{{- $earlier = max $earlier (add1 (atoi .)) }}
{{- end }}
{{- if and (le (mul 2 .Values.replicas) $earlier) (not $restores) }}
{{- $reason := printf "the claims data-%s-* are those of up to %d members, and replicas=%d is no majority of them" $name $earlier (int .Values.replicas) }}
{{- fail (printf "%s: install with replicas=%d, and then scale down with `helm upgrade`; for an empty cluster, delete all these claims" $reason $earlier) }}
{{- end }}

{{- /* A tool that only renders the chart gets no list of claims, not even an empty one. */}}
{{- $isUnknown := not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
{{- if or $restores (and .Values.hooks.resize (or $earlier $isUnknown)) }}
{{- $pod := include "quorate.etcdctlPod" (list . "OnFailure" (dict "size" (include "quorate.resize" . | fromJsonArray))) }}
{{- $suffix := "-adopt" }}
{{- if and $isUnknown (not $restores) }}
{{- /* Such a tool renders each change as an installation, and the pod of a Job can't change. */}}
{{- $suffix = print "-adopt-" (sha256sum $pod | trunc 8) }}
{{- end }}
# This is no hook, because `helm install --wait` would run it only after all pods have joined.
apiVersion: batch/v1
kind: Job
metadata: {{- include "quorate.metadata" (list . $suffix) | nindent 2 }}
spec:
  backoffLimit: 40
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
