{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.monitoring.prometheusRule (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: twinrun
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "" .Values.monitoring.labels) | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  groups:
    - name: twinrun
      rules:
        {{- range (.Files.Get "files/alerts.yaml" | fromYamlArray) }}
        - alert: {{ .alert }}
          expr: {{ .expr | quote }}
          for: {{ .for }}
          labels: { severity: {{ .severity }} }
          annotations:
            summary: {{ .summary | quote }}
            runbook_url: {{ printf "%s#%s" $.Values.monitoring.runbookUrl (lower .alert) | quote }}
        {{- end }}
{{- end }}
