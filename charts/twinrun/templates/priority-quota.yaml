{{- include "twinrun.prepareValues" . -}}
{{- /*
Where critical priority classes are restricted, as on GKE, a namespace other than kube-system needs a quota that names them.
Elsewhere, this quota has no effect.
*/}}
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
