{{/* What the pods of the members and of the Jobs share. */}}

{{- define "quorate.pod" -}}
automountServiceAccountToken: false
{{- /* A Service named etcd would otherwise set variables that begin with ETCD_. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
image: {{ required "image is required: build one as docs/helm.md says" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The affinity of the members, as JSON. A podAntiAffinity in the values replaces the preferences, but never the requirement. */}}
{{- define "quorate.affinity" -}}
{{- $members := dict "matchLabels" (include "quorate.memberSelector" . | fromYaml) }}
{{- $byNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
{{- $byZone := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" $members }}
{{- $preferred := list (dict "weight" 100 "podAffinityTerm" $byNode) (dict "weight" 50 "podAffinityTerm" $byZone) }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $apart := $affinity.podAntiAffinity | default (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred) }}
{{- if eq .Values.antiAffinity "required" }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $apart = set $apart $required (append (get $apart $required | default list) $byNode) }}
{{- end }}
{{- set $affinity "podAntiAffinity" $apart | toJson }}
{{- end }}

{{- define "quorate.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: {storage: {{ .Values.storage.size }}}
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The folders of /etc/quorate that the values ask for: the Secret of each, and the entry of each file. */}}
{{- define "quorate.secrets" -}}
{{- range $side, $tls := pick .Values.tls "client" "peer" }}
{{- if $tls.enabled }}
{{ $side }}:
  {{- if $tls.secret }}
  secret: {{ quote $tls.secret }}
  files: {{ dict "tls.crt" $tls.keys.cert "tls.key" $tls.keys.key "ca.crt" $tls.keys.ca | toJson }}
  {{- else }}
  secret: {{ include "quorate.name" $ }}-{{ $side }}-tls
  files: {tls.crt: tls.crt, tls.key: tls.key, ca.crt: ca.crt}
  {{- end }}
{{- end }}
{{- end }}
{{- with .Values.auth.secret }}
root: {secret: {{ quote . }}, files: {password: {{ quote $.Values.auth.passwordKey }}}}
{{- end }}
{{- with .Values.auth.jwt.secret }}
jwt: {secret: {{ quote . }}, files: {key: {{ quote $.Values.auth.jwt.key }}}}
{{- end }}
{{- with .Values.archive.keySecret }}
archive: {secret: {{ quote . }}, files: {key: key}}
{{- end }}
{{- end }}

{{/* This and the next take the context and the folders that the pod needs. */}}
{{- define "quorate.volumes" -}}
{{- range $folder, $source := include "quorate.secrets" (first .) | fromYaml }}
{{- if has $folder (rest $) }}
- name: {{ $folder }}
  secret:
    secretName: {{ quote $source.secret }}
    defaultMode: 0440
    items:
      {{- range $path, $key := $source.files }}
      - {key: {{ quote $key }}, path: {{ $path }}}
      {{- end }}
{{- end }}
{{- end }}
{{- range (first .).Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "quorate.mounts" -}}
- {name: data, mountPath: /var/lib/etcd}
{{- range $folder, $_ := include "quorate.secrets" (first .) | fromYaml }}
{{- if has $folder (rest $) }}
- {name: {{ $folder }}, mountPath: /etc/quorate/{{ $folder }}, readOnly: true}
{{- end }}
{{- end }}
{{- range (first .).Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* With these variables etcdctl acts as root. */}}
{{- define "quorate.etcdctlEnv" -}}
{{- if .Values.tls.client.enabled }}
- {name: ETCDCTL_CACERT, value: /etc/quorate/client/ca.crt}
{{- end }}
{{- if .Values.tls.client.requireCertificates }}
- {name: ETCDCTL_CERT, value: /etc/quorate/client/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/quorate/client/tls.key}
{{- end }}
{{- if .Values.auth.secret }}
- {name: ETCDCTL_USER, value: root}
- {name: ETCDCTL_PASSWORD_FILE, value: /etc/quorate/root/password}
{{- end }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "quorate.jobLabels" -}}
{{ include "quorate.releaseSelector" . }}
app.kubernetes.io/component: job
{{- with .Values.podLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The arguments of etcdctl that make the pods of `replicas` the voters, as a JSON list. */}}
{{- define "quorate.resize" -}}
{{- $kept := list }}
{{- range until (int .Values.replicas) }}
{{- $kept = append $kept (printf "%s-%d" (include "quorate.name" $) .) }}
{{- end }}
{{- list "autopilot" "set-size" (toString .Values.replicas) (print "--keep=" (join "," $kept)) "--wait=2m" | toJson }}
{{- end }}

{{/* The pod of a Job that runs etcdctl. Takes the context, the restart policy, and the arguments of each container by its name. */}}
{{- define "quorate.etcdctlPod" -}}
{{- $ := first . -}}
metadata:
  labels: {{- include "quorate.jobLabels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.jobAnnotations }}
spec:
  {{- include "quorate.pod" $ | nindent 2 }}
  restartPolicy: {{ index . 1 }}
  {{- /* As process 1, etcdctl ignores SIGTERM. It must not go on removing members after its Job is deleted. */}}
  terminationGracePeriodSeconds: 1
  containers:
    {{- range $name, $arguments := last . }}
    - name: {{ $name }}
      {{- include "quorate.container" $ | nindent 6 }}
      {{- /* It must fit beside members that fill their nodes. A ResourceQuota may demand the limits. */}}
      resources: {{ $.Values.jobResources | default (fromYaml "{requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}") | toJson }}
      command: [etcdctl, --dial-timeout=10s, --command-timeout=10s]
      args: {{ toJson $arguments }}
      env:
        - {name: ETCDCTL_ENDPOINTS, value: {{ include "quorate.endpoint" $ | quote }}}
        {{- include "quorate.etcdctlEnv" $ | trim | nindent 8 }}
      volumeMounts: {{- include "quorate.mounts" (list $ "client" "root") | nindent 8 }}
    {{- end }}
  volumes:
    - {name: data, emptyDir: {}}
    {{- include "quorate.volumes" (list $ "client" "root") | trim | nindent 4 }}
{{- end }}
