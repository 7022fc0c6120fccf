{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "quorate.memberSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alerts expect one job for each cluster, with "etcd" in its name.
        - {action: replace, targetLabel: job, replacement: etcd/{{ .Release.Namespace }}/{{ include "quorate.name" . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups: {{- (fromYaml .Values.monitoring.rules).groups | required "monitoring.rules has no groups: use --set-file" | toYaml | nindent 4 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-dashboard") | nindent 2 }}
  {{- merge (dict) .Values.monitoring.labels (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  quorate.json: {{ toJson .Values.monitoring.dashboard }}
{{- end }}
