{{- /* A smaller cluster can spare no member, and a budget that says so would block every drain. */}}
{{- if ge (int .Values.replicas) 3 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.memberSelector" . | nindent 6 }}
{{- end }}
