{{- include "twinrun.prepareValues" . -}}
{{- if .Values.monitoring.dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: twinrun-dashboard
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
    grafana_dashboard: "1"
  {{- include "twinrun.annotations" (list .) }}
data:
  twinrun.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
