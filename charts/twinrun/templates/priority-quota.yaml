{{- include "twinrun.prepareValues" . -}}
{{- /* Where critical priority classes are limited, as on GKE, a namespace other than kube-system may use them only by a quota
       that names them. Elsewhere this one limits nothing. */}}
{{- $classes := list .Values.operator.priorityClassName .Values.agent.priorityClassName .Values.quorum.priorityClassName }}
{{- range list .Values.vault .Values.watchdog .Values.console }}
{{- if .enabled }}
{{- $classes = append $classes .priorityClassName }}
{{- end }}
{{- end }}
{{- with $classes | compact | uniq | sortAlpha }}
apiVersion: v1
kind: ResourceQuota
metadata:
  name: twinrun-priority
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "") | nindent 4 }}
  {{- include "twinrun.annotations" (list $) }}
spec:
  hard: { pods: 1G }
  scopeSelector:
    matchExpressions:
      - { scopeName: PriorityClass, operator: In, values: {{ toJson . }} }
{{- end }}
