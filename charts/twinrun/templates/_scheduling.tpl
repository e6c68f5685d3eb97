{{/*
The fields of a pod that choose its node. Takes a list: component, its values, and the names of the chart's affinity rules below.
The user's affinity never replaces those rules: two replicas of the quorum on one node would fail together. The exception is
a required node affinity, whose terms are alternatives, so that the chart's would widen the user's.
*/}}
{{- define "twinrun.scheduling" -}}
{{- $component := index . 0 -}}
{{- $fields := pick (index . 1) "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" | deepCopy -}}
{{- range slice . 2 -}}
  {{- range $kind, $rules := include (print "twinrun." .) $component | fromYaml -}}
    {{- $merged := get $fields.affinity $kind | default dict -}}
    {{- range $strength, $terms := $rules -}}
      {{- if kindIs "map" $terms -}}
        {{- $_ := set $merged $strength (get $merged $strength | default $terms) -}}
      {{- else -}}
        {{- $_ := set $merged $strength (concat (get $merged $strength | default list) $terms) -}}
      {{- end -}}
    {{- end -}}
    {{- $_ := set $fields.affinity $kind $merged -}}
  {{- end -}}
{{- end -}}
{{- range $fields.topologySpreadConstraints -}}
  {{- if not (hasKey . "labelSelector") -}}
    {{- $_ := set . "labelSelector" (dict "matchLabels" (include "twinrun.selector" $component | fromYaml)) -}}
  {{- end -}}
{{- end -}}
{{- range $name, $value := $fields -}}
  {{- if not $value }}{{ $_ := unset $fields $name }}{{ end -}}
{{- end -}}
{{- with $fields }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "twinrun.requireApart" -}}
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels:
          {{- include "twinrun.selector" . | nindent 10 }}
{{- end -}}

{{- define "twinrun.preferApart" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "twinrun.selector" . | nindent 12 }}
{{- end -}}

{{/* A witness node has only a member of the cluster's etcd. One on which KubeVirt runs may have VMs, so it does not count. */}}
{{- define "twinrun.avoidWitness" -}}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      - matchExpressions:
          - { key: node-role.kubernetes.io/etcd, operator: DoesNotExist }
          - { key: node-role.kubernetes.io/arbiter, operator: DoesNotExist }
      - matchExpressions:
          - { key: node-role.kubernetes.io/control-plane, operator: Exists }
      - matchExpressions:
          - { key: kubevirt.io/schedulable, operator: Exists }
{{- end -}}

{{- define "twinrun.preferControlPlane" -}}
nodeAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      preference:
        matchExpressions:
          - { key: node-role.kubernetes.io/control-plane, operator: Exists }
{{- end -}}
