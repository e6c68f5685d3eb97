{{- include "twinrun.prepareValues" . -}}
{{- if .Values.agent.surge }}
{{- /* Pre-upgrade hook. Blocks the upgrade if a node cannot fit a second agent, or if the image cannot be pulled. */}}
{{- $rule := dict "apiGroups" (list "") "resources" (list "nodes" "pods") "verbs" (list "list") }}
{{- /* A missing request defaults to the limit. */}}
{{- $resources := .Values.agent.resources | default dict }}
{{- $requests := merge (dict) ($resources.requests | default dict) ($resources.limits | default dict) }}
{{- $flags := list (printf "--cpu=%v" ($requests.cpu | default 0)) (printf "--memory=%v" ($requests.memory | default 0)) }}
{{- include "twinrun.guard" (list . (dict "name" "upgrade" "hook" "pre-upgrade" "rules" (list $rule) "flags" $flags)) }}
{{- end }}
