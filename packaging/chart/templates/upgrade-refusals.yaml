{{- /* Changes that a running release can't take. The API server would refuse some too, but only after the hooks and other objects. */}}
{{- if .Release.IsUpgrade }}
{{- $name := include "quorate.name" . }}
{{- $selector := include "quorate.memberSelector" . | fromYaml }}
{{- $hint := "(is --reset-then-reuse-values or a file of values missing?)" }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if not (deepEqual .spec.selector.matchLabels $selector) }}
{{- fail (print "nameOverride can't change in a running release " $hint) }}
{{- end }}

{{- range $argument := (first .spec.template.spec.containers).args }}
{{- range $side, $tls := pick $.Values.tls "client" "peer" }}
{{- if hasPrefix (printf "--listen-%s-urls=%s://" $side (ternary "http" "https" ($tls.enabled | default false))) $argument }}
{{- fail (printf "tls.%s.enabled can't change in a running release %s" $side $hint) }}
{{- end }}
{{- end }}
{{- if and (hasPrefix "--join=" $argument) (not (hasSuffix (printf "://%s:2379" (include "quorate.domain" $)) $argument)) }}
{{- fail (print "clusterDomain can't change in a running release " $hint) }}
{{- end }}
{{- end }}

{{- range .spec.volumeClaimTemplates }}
{{- $remedy := `to change it, follow "Larger volumes" in docs/helm.md` }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne (include "quorate.bytes" $size) (include "quorate.bytes" $.Values.storage.size) }}
{{- fail (printf "storage.size is %s in the running release %s; %s" $size $hint $remedy) }}
{{- end }}
{{- $class := .spec.storageClassName | default "" }}
{{- if ne $class ($.Values.storage.className | default "") }}
{{- fail (printf "storage.className is %q in the running release %s; %s" $class $hint $remedy) }}
{{- end }}
{{- end }}

{{- else }}
{{- /* Under another name, an empty cluster would replace the running one. */}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if deepEqual .spec.selector.matchLabels $selector }}
{{- fail (printf "fullnameOverride can't change in a running release, whose name is %s %s" .metadata.name $hint) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and (include "quorate.restores" .) (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-size")).data }}
{{- fail "only `helm install` restores, and this release is running" }}
{{- end }}
{{- end }}
