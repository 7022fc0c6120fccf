{{- /* Values that contradict each other. values.schema.json checks each value alone. */}}
{{- $name := include "quorate.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,45}[a-z0-9])?$" $name) }}
{{- fail "the name must begin with a letter, and have at most 47 letters, digits and hyphens: set fullnameOverride" }}
{{- end }}

{{- /* A parent chart may name its objects after the release too. Another default would rename the releases that exist. */}}
{{- if not (or .Chart.IsRoot .Values.fullnameOverride) }}
{{- if not (and .Release.IsUpgrade (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-size"))) }}
{{- fail (printf "a subchart needs fullnameOverride, such as %s-etcd; if it already runs or has volumes as %s, set that name" $name $name) }}
{{- end }}
{{- end }}

{{- with .Values.tls }}
{{- if and (or .client.requireCertificates .client.secret .client.extraNames) (not .client.enabled) }}
{{- fail "the values under tls.client need tls.client.enabled" }}
{{- end }}
{{- if and .peer.secret (not .peer.enabled) }}
{{- fail "tls.peer.secret needs tls.peer.enabled" }}
{{- end }}
{{- if and .issuerRef (not (or .client.enabled .peer.enabled)) }}
{{- fail "tls.issuerRef needs tls.client.enabled or tls.peer.enabled" }}
{{- end }}
{{- if and (or .client.enabled $.Values.auth.secret $.Values.auth.jwt.secret) (not (kindIs "bool" .peer.enabled)) }}
{{- fail "set tls.peer.enabled=true: without it, every pod that reaches the peer port can read and change all keys, despite users and TLS for clients. To accept that, or in a running release that has no TLS between members, set tls.peer.enabled=false" }}
{{- end }}
{{- end }}

{{- if and .Values.console.write (not .Values.console.enabled) }}
{{- fail "console.write needs console.enabled" }}
{{- end }}

{{- with .Values.restore }}
{{- if and (or .toTime .toRevision) (not .url) }}
{{- fail "restore.toTime and restore.toRevision need restore.url" }}
{{- end }}
{{- if and (or .toTime .toRevision) .claims }}
{{- fail "restore.claims recovers the newest state, so it can't have restore.toTime or restore.toRevision" }}
{{- end }}
{{- if and .claims $.Values.archive.url (not .url) $.Release.IsInstall }}
{{- fail "the old archive may have writes that restore.claims lack: name it in restore.url, and give archive.url a new location. If there is none, set archive.url only after the recovery" }}
{{- end }}
{{- if and .toTime .toRevision }}
{{- fail "set only one of restore.toTime and restore.toRevision" }}
{{- end }}
{{- if and .url (eq (trimSuffix "/" .url) (trimSuffix "/" $.Values.archive.url)) }}
{{- fail "a restored cluster needs a new archive: archive.url must differ from restore.url" }}
{{- end }}
{{- end }}

{{- range $label, $_ := include "quorate.memberSelector" . | fromYaml }}
{{- if hasKey ($.Values.podLabels | default dict) $label }}
{{- fail (printf "podLabels can't have %s: the chart finds its pods by it" $label) }}
{{- end }}
{{- end }}

{{- range .Values.extraArgs }}
{{- if regexMatch "^--(name|data-dir|join|cluster-size|config-file|initial-cluster.*|initial-advertise-peer-urls|discovery.*)(=|$)" . }}
{{- fail (printf "extraArgs can't have %s: the chart decides how members find their cluster" .) }}
{{- end }}
{{- end }}
