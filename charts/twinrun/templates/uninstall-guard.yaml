{{- include "twinrun.prepareValues" . -}}
{{- if .Values.uninstallGuard.enabled }}
{{- /* Before the chart is removed. It fails, and with it the removal, while there is a ProtectedVM. Helm takes a chart whose removal
       was refused for half removed and upgrades it no more, so the Job names the command that mends that. */}}
{{- $rule := dict "apiGroups" (list "twinrun.dev") "resources" (list "protectedvms" "guestpairs") "verbs" (list "list") }}
{{- $keep := printf "--keep-by=helm rollback %s %d --namespace %s" .Release.Name (int .Release.Revision) .Release.Namespace }}
{{- include "twinrun.guard" (list . (dict "name" "uninstall" "hook" "pre-delete" "rules" (list $rule) "flags" (list $keep))) }}
{{- end }}
