{{/* Helpers of validation.yaml. */}}

{{/* Converts a duration such as 1d12h to seconds. */}}
{{- define "twinrun.seconds" -}}
{{- $units := dict "ms" 0.001 "s" 1 "m" 60 "h" 3600 "d" 86400 "w" 604800 -}}
{{- $sum := 0 -}}
{{- range regexFindAll "[0-9.]+[a-z]+" . -1 -}}
  {{- $sum = addf $sum (mulf (regexFind "[0-9.]+" .) (get $units (regexFind "[a-z]+" .))) -}}
{{- end -}}
{{- $sum -}}
{{- end -}}

{{/* Converts a quantity such as 500m or 1Gi to a number. */}}
{{- define "twinrun.quantity" -}}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit) -}}
{{- end -}}

{{/* Empty unless the first of a list of two quantities is greater. */}}
{{- define "twinrun.exceeds" -}}
{{- if gt (subf (include "twinrun.quantity" (first .)) (include "twinrun.quantity" (last .))) 0.0 }}yes{{ end -}}
{{- end -}}

{{/* Takes a list: field, URL (may be empty). The message omits the URL, which may be a secret. */}}
{{- define "twinrun.validateUrl" -}}
{{- with index . 1 -}}
  {{- $pattern := `^https?://(?:[^/?#\s]*@)?(\[[0-9a-fA-F.]*(?::[0-9a-fA-F.]*){2,7}\]|[-\pL0-9_.]+)(?::([0-9]{1,5}))?(?:[/?#]\S*)?$` -}}
  {{- $host := regexReplaceAll $pattern . "${1}" -}}
  {{- $byte := "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])" -}}
  {{- /* Node.js parses a host that ends in a number as an IPv4 address. */ -}}
  {{- $isNumeric := regexMatch "(^|[.])([0-9]+|0[xX][0-9a-fA-F]*)[.]?$" $host -}}
  {{- $isBadHost := and $isNumeric (not (regexMatch (printf "^(%s[.]){3}%s$" $byte $byte) $host)) -}}
  {{- if or (not (regexMatch $pattern .)) $isBadHost (gt (regexReplaceAll $pattern . "${2}" | atoi) 65535) -}}
    {{- fail (printf "%s must be an http:// or https:// URL with a valid host and a port up to 65535" (first $)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list: field, time zone (may be empty). */}}
{{- define "twinrun.validateTimeZone" -}}
{{- with index . 1 }}
  {{- /* dateInZone falls back to UTC for an unknown zone, and for every zone on a host without a time zone database. */}}
  {{- $isUnknown := and (eq (dateInZone "MST" 0 .) "UTC") (ne (dateInZone "MST" 0 "Europe/Berlin") "UTC") }}
  {{- if or (has . (list "Local" "Factory")) (and $isUnknown (not (regexMatch "^(Etc/)?(UTC|UCT|Universal|Zulu)$" .))) }}
    {{- fail (printf "%s is %s: name an IANA time zone such as Europe/Berlin" (first $) .) }}
  {{- end }}
{{- end -}}
{{- end -}}

{{/* Takes a list: field, resources. */}}
{{- define "twinrun.validateResources" -}}
{{- $field := index . 0 -}}
{{- $resources := index . 1 | default dict -}}
{{- $limits := $resources.limits | default dict -}}
{{- range $name, $request := $resources.requests -}}
  {{- $limit := get $limits $name -}}
  {{- $excess := subf (include "twinrun.quantity" $request) (include "twinrun.quantity" $limit) -}}
  {{- if and (hasKey $limits $name) (gt $excess 0.0) -}}
    {{- fail (printf "%s.requests.%s is %v, above the limit of %v: raise %s.limits.%s" $field $name $request $limit $field $name) -}}
  {{- else if and (regexMatch "/|^hugepages-" $name) (ne $excess 0.0) -}}
    {{- fail (printf "%s.limits.%s must equal the request: this resource cannot be overcommitted" $field $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list: field, labels or annotations, a pattern of the keys that they must not have. */}}
{{- define "twinrun.refuseKeys" -}}
{{- range $key, $_ := index . 1 -}}
  {{- if regexMatch (last $) $key -}}
    {{- fail (printf "%s must not set %s: the chart depends on its own value" (first $) $key) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list: field, a list of objects, the key that must be unique among them. */}}
{{- define "twinrun.refuseDuplicates" -}}
{{- $seen := list -}}
{{- range index . 1 -}}
  {{- $value := get . (last $) -}}
  {{- if has $value $seen -}}
    {{- fail (printf "%s: the %s %s is already in use; choose another" (first $) (last $) $value) -}}
  {{- end -}}
  {{- $seen = append $seen $value -}}
{{- end -}}
{{- end -}}

{{/* Takes a list: the field of a component, the spec of its pod as rendered. */}}
{{- define "twinrun.validatePod" -}}
{{- $field := index . 0 -}}
{{- $pod := index . 1 -}}
{{- $container := first $pod.containers -}}
{{- include "twinrun.validateResources" (list (print $field ".resources") $container.resources) -}}
{{- include "twinrun.refuseDuplicates" (list (print $field ".extraEnv") $container.env "name") -}}
{{- include "twinrun.refuseDuplicates" (list (print $field ".extraVolumes") $pod.volumes "name") -}}
{{- include "twinrun.refuseDuplicates" (list (print $field ".extraVolumeMounts") $container.volumeMounts "mountPath") -}}
{{- $volumes := dict -}}
{{- range $pod.volumes }}{{ $_ := set $volumes .name true }}{{ end -}}
{{- range $container.volumeMounts -}}
  {{- if not (hasKey $volumes .name) -}}
    {{- fail (printf "%s.extraVolumeMounts names the volume %s: add it to %s.extraVolumes" $field .name $field) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes a list: field, an object that may have a boot test's proof. */}}
{{- define "twinrun.validateProof" -}}
{{- $owner := index . 1 -}}
{{- if and (hasKey $owner "proof") (not (or ($owner.proof).port ($owner.proof).text)) -}}
  {{- fail (printf "%s.proof must have port or text" (first .)) -}}
{{- end -}}
{{- end -}}
