{{/* Names and labels. Bitnami's chart has the same scheme, so that this one can adopt its pods and volumes. */}}

{{- define "quorate.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The DNS name of all pods, ready or not. Each pod has a name below it. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.clientScheme" -}}
{{ ternary "https" "http" .Values.tls.client.enabled }}
{{- end }}

{{- define "quorate.peerScheme" -}}
{{ ternary "https" "http" (.Values.tls.peer.enabled | default false) }}
{{- end }}

{{/* The URL of the pods that are ready. */}}
{{- define "quorate.endpoint" -}}
{{ include "quorate.clientScheme" . }}://{{ include "quorate.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2379
{{- end }}

{{/* It keeps a pod from joining another release that has got an address of a stale DNS answer. */}}
{{- define "quorate.token" -}}
{{ include "quorate.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{- define "quorate.releaseSelector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.memberSelector" -}}
{{ include "quorate.releaseSelector" . }}
app.kubernetes.io/component: etcd
{{- end }}

{{/* Takes the context and a suffix of the name. The labels come last, so the caller can add some. */}}
{{- define "quorate.metadata" -}}
{{- $ := first . -}}
name: {{ print (include "quorate.name" $) (last .) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "quorate.releaseSelector" $ | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* Takes the context and the side. A common name has at most 64 characters, so a hash stands for the namespace. */}}
{{- define "quorate.commonName" -}}
{{ include "quorate.name" (first .) }}-{{ last . }}-{{ (first .).Release.Namespace | sha256sum | trunc 8 }}
{{- end }}
