{{- include "twinrun.prepareValues" . -}}
{{- if .Values.agent.surge }}
{{- /* Before the chart is upgraded. It fails, and with it the upgrade, if a node has no room for its next agent, or if the image
       cannot be had. */}}
{{- $rule := dict "apiGroups" (list "") "resources" (list "nodes" "pods") "verbs" (list "list") }}
{{- /* Kubernetes takes a limit for the request where none is given. */}}
{{- $resources := .Values.agent.resources | default dict }}
{{- $requests := merge (dict) ($resources.requests | default dict) ($resources.limits | default dict) }}
{{- $flags := list (printf "--cpu=%v" ($requests.cpu | default 0)) (printf "--memory=%v" ($requests.memory | default 0)) }}
{{- include "twinrun.guard" (list . (dict "name" "upgrade" "hook" "pre-upgrade" "rules" (list $rule) "flags" $flags)) }}
{{- end }}
