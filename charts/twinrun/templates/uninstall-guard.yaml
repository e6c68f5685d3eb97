{{- include "twinrun.prepareValues" . -}}
{{- if .Values.uninstallGuard.enabled }}
{{- /*
Pre-delete hook. Blocks uninstallation while a ProtectedVM exists. Helm then leaves the release in a state that cannot be
upgraded, so the Job prints the command that repairs it.
*/}}
{{- $rule := dict "apiGroups" (list "twinrun.dev") "resources" (list "protectedvms" "guestpairs") "verbs" (list "list") }}
{{- $keep := printf "--keep-by=helm rollback %s %d --namespace %s" .Release.Name (int .Release.Revision) .Release.Namespace }}
{{- include "twinrun.guard" (list . (dict "name" "uninstall" "hook" "pre-delete" "rules" (list $rule) "flags" (list $keep))) }}
{{- end }}
