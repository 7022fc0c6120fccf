{{/* The numbers of the pods that have a claim, as a JSON list of strings. */}}
{{- define "quorate.claims" -}}
{{- $prefix := printf "data-%s-" (include "quorate.name" .) }}
{{- $numbers := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name }}
{{- $numbers = append $numbers (trimPrefix $prefix .metadata.name) }}
{{- end }}
{{- end }}
{{- toJson $numbers }}
{{- end }}

{{/* Takes a quantity and gives its bytes, because the API server respells sizes: 1.5Gi becomes 1536Mi. */}}
{{- define "quorate.bytes" -}}
{{- $unit := regexFind "[a-zA-Z]*$" . }}
{{- $factors := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- mulf (trimSuffix $unit .) (get $factors $unit) | ceil | int64 }}
{{- end }}

{{/* Not empty if the values ask for a restore, from an archive or from old claims. */}}
{{- define "quorate.restores" -}}
{{ if or .Values.restore.url .Values.restore.claims }}true{{ end }}
{{- end }}
