{{/*
Fills in the values of files/stricter-defaults.yaml that the user has not set. Takes the root, and sets .StricterDefaults:

  values    each of these values
  retained  those that have the default of an earlier release, and an effect to report
  settled   the names of those that are set or have the new default, which a later upgrade does not retain
  assumed   the flags of the guard, for those that have the new default only because Helm cannot read the cluster
  reverted  the flags of the guard, for those that have the earlier default although the installed release may have the new one
  isOffline true if Helm cannot read the cluster

The installed revision has its record in the ConfigMap twinrun-defaults, so the record follows a rollback.
*/}}
{{- define "twinrun.applyStricterDefaults" -}}
{{- $version := .Values.compatibilityVersion -}}
{{- $record := (lookup "v1" "ConfigMap" .Namespace "twinrun-defaults").data -}}
{{- $isOffline := not (or $record (lookup "v1" "Namespace" "" "kube-system")) -}}
{{- if not (or $version $record) -}}
  {{- $operator := lookup "apps/v1" "Deployment" .Namespace "twinrun-operator" -}}
  {{- if $operator -}}
    {{- /* Only these two releases have no record. */ -}}
    {{- $version = dig "labels" "helm.sh/chart" "" $operator.metadata | contains "-0.1.0" | ternary "0.1.0" "0.2.0" -}}
  {{- else if $isOffline -}}
    {{- /* Never raise this: the manifests may be for an installation that 0.3.0 rendered from the same values. */ -}}
    {{- $version = "0.3.0" -}}
  {{- else if .Release.IsUpgrade -}}
    {{- fail "Deployment twinrun-operator is missing: set compatibilityVersion to the installed release" -}}
  {{- end -}}
{{- end -}}

{{- $rows := .Files.Get "files/stricter-defaults.yaml" | fromYaml -}}
{{- $recorded := dict -}}
{{- $wasSettled := list -}}
{{- if $record -}}
  {{- $recorded = fromJson $record.values -}}
  {{- $wasSettled = splitList "\n" $record.settled -}}
{{- end -}}
{{- /* The releases whose defaults the installation has not all accepted, so it began before them. */ -}}
{{- $laterReleases := list -}}
{{- range $name, $row := $rows -}}
  {{- if not (or $row.addedLater (has $name $wasSettled)) }}{{ $laterReleases = append $laterReleases $row.since }}{{ end -}}
{{- end -}}

{{- $values := dict -}}
{{- $retained := dict -}}
{{- $settled := list -}}
{{- $assumed := list -}}
{{- $reverted := list -}}
{{- range $name, $row := $rows -}}
  {{- $isUnrecorded := and $record $row.addedLater (not (hasKey $recorded $name)) -}}
  {{- $isOlder := false -}}
  {{- if and (eq (toString $row.addedLater) "keep") (or $isUnrecorded (has $name $wasSettled)) -}}
    {{- /* The installed release has the new default already, whatever compatibilityVersion says. */ -}}
  {{- else if $version -}}
    {{- $isOlder = semverCompare (print "<" $row.since) $version -}}
  {{- else if $isUnrecorded -}}
    {{- $isOlder = has $row.since $laterReleases -}}
  {{- else if $record -}}
    {{- $isOlder = not (has $name $wasSettled) -}}
  {{- end -}}
  {{- $matters := or (not $row.when) (include "twinrun.isAnySet" (list $.Values $row.when)) -}}
  {{- if include "twinrun.isAnySet" (list $.Values $row.unless) }}{{ $matters = false }}{{ end -}}
  {{- $parent := $.Values -}}
  {{- range splitList "." $name | initial }}{{ $parent = get $parent . }}{{ end -}}
  {{- $key := splitList "." $name | last -}}
  {{- $isSet := hasKey $parent $key -}}
  {{- $isReused := and $row.wasDefault (eq (get $parent $key | toJson) (toJson $row.earlier)) -}}

  {{- if and $isOlder $matters (or (not $isSet) $isReused) -}}
    {{- $_ := set $parent $key $row.earlier -}}
    {{- if $row.effect }}{{ $_ := set $retained $name (pick $row "default" "effect") }}{{ end -}}
    {{- if $row.addedLater }}{{ $reverted = append $reverted (printf "--reverted=%s@%s" $name $row.since) }}{{ end -}}
  {{- else -}}
    {{- $settled = append $settled $name -}}
    {{- if not $isSet -}}
      {{- $_ := set $parent $key $row.default -}}
      {{- if and $isOffline (not $.Values.compatibilityVersion) $matters (not $row.addedLater) -}}
        {{- $assumed = append $assumed (printf "--assumed=%s@%s" $name $row.since) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set $values $name (get $parent $key) -}}
{{- end -}}
{{- $settled = join "\n" $settled -}}
{{- $_ := set . "StricterDefaults" (dict
  "values" $values "retained" $retained "settled" $settled "assumed" $assumed "reverted" $reverted "isOffline" $isOffline) -}}
{{- end -}}

{{/* Empty unless one of the values is set. Takes a list: all values, dotted names. */}}
{{- define "twinrun.isAnySet" -}}
{{- range index . 1 -}}
  {{- $value := first $ -}}
  {{- range splitList "." . }}{{ $value = get ($value | default dict) . }}{{ end -}}
  {{- if $value }}yes{{ end -}}
{{- end -}}
{{- end -}}
