{{- include "twinrun.prepareValues" . -}}
{{- /* Renders nothing. Refuses values and clusters that do not suit the pair store, and changes that lose its records. */}}
{{- $quorum := .Values.quorum }}
{{- $witness := $quorum.witness }}
{{- $isPair := include "twinrun.pairStore" . }}

{{- /* Values */}}
{{- if $isPair }}
  {{- if not $witness.kind }}
    {{- fail "quorum.store=pair needs quorum.witness.kind: quorum (twinrun quorum on a third host), s3 (a bucket), or none. With none, the servers need two independent links, and cutting all links causes split brain" }}
  {{- end }}
  {{- if eq $witness.kind "quorum" }}
    {{- $_ := required "quorum.witness.endpoint is required with quorum.witness.kind=quorum: give the witness's HOST:PORT" $witness.endpoint }}
  {{- else if eq $witness.kind "s3" }}
    {{- range $name, $what := dict "endpoint" "a URL such as https://s3.example.org" "bucket" "the name of a bucket"
      "credentialsSecret" "a Secret with accessKeyId and secretAccessKey" }}
      {{- $_ := required (printf "quorum.witness.s3.%s is required with quorum.witness.kind=s3: give %s" $name $what) (get $witness.s3 $name) }}
    {{- end }}
    {{- include "twinrun.validateUrl" (list "quorum.witness.s3.endpoint" $witness.s3.endpoint) }}
  {{- end }}
  {{- $port := int $quorum.pair.port }}
  {{- with .Values.agent }}
    {{- $isEnginePort := and (ge $port (int .enginePorts.first)) (le $port (int .enginePorts.last)) }}
    {{- if or $isEnginePort (has $port (list (int .heartbeatPort) (int .metricsPort))) }}
      {{- fail (printf "quorum.pair.port is %d, which the agent uses on the same hosts: choose another port" $port) }}
    {{- end }}
  {{- end }}
  {{- $pod := (include (print .Template.BasePath "/quorum/pair.yaml") . | fromYaml).spec.template.spec }}
  {{- include "twinrun.validatePod" (list "quorum" $pod) }}
{{- else if $witness.kind }}
  {{- fail "quorum.witness.kind has no effect without quorum.store=pair and quorum.install=true: set those, or remove it" }}
{{- end }}

{{- /* The cluster. Lookups are empty with helm template; the operator then reports wrong nodes and links. */}}
{{- $installed := lookup "apps/v1" "DaemonSet" .Namespace "twinrun-quorum" }}
{{- $hasRecords := false }}
{{- if and (or $isPair $installed) (.Capabilities.APIVersions.Has "twinrun.dev/v1alpha1/GuestPair") }}
  {{- $hasRecords = not (empty (lookup "twinrun.dev/v1alpha1" "GuestPair" .Namespace "").items) }}
{{- end }}
{{- $remedy := "unprotect the VMs first, or see docs/guides/pair-store.md" }}
{{- if and $installed $hasRecords }}
  {{- /* Until the operator publishes the addresses, the previous store is still current. */}}
  {{- if and (not $isPair) (lookup "discovery.k8s.io/v1" "EndpointSlice" .Namespace "twinrun-pair-store") }}
    {{- fail (print "quorum.store was pair, and no other store can import its records: keep quorum.store=pair, " $remedy) }}
  {{- end }}
  {{- range $installed.spec.template.spec.volumes }}
    {{- if and (eq .name "records") (ne .hostPath.path $quorum.pair.directory) }}
      {{- fail (printf "quorum.pair.directory must stay %s, which holds the records of protected VMs" .hostPath.path) }}
    {{- end }}
  {{- end }}
{{- else if and $isPair (not $installed) }}
  {{- with and $hasRecords (lookup "apps/v1" "Deployment" .Namespace "twinrun-operator") }}
    {{- /* With --pair-store-port, only the DaemonSet was deleted. Without any quorum flag, the upgrade guard names the step. */}}
    {{- $args := (first .spec.template.spec.containers).args | join " " }}
    {{- if and (contains " --quorum" $args) (not (contains " --pair-store-port" $args)) }}
      {{- fail (print "quorum.store=pair cannot import the records of another store: keep the present store, " $remedy) }}
    {{- end }}
  {{- end }}
  {{- with (lookup "v1" "Node" "" "").items }}
    {{- $names := list }}
    {{- $withOneLink := "" }}
    {{- range . }}
      {{- $labels := .metadata.labels | default dict }}
      {{- if deepEqual $labels (mergeOverwrite (deepCopy $labels) ($quorum.nodeSelector | default dict)) }}
        {{- $names = append $names .metadata.name }}
        {{- $links := dig "annotations" "twinrun.dev/replication-links" "" .metadata | nospace }}
        {{- $addresses := regexReplaceAll "[^=,]*=" $links "" | splitList "," | compact }}
        {{- /* The InternalIPs of a dual-stack node are one link. */}}
        {{- range (.status).addresses }}
          {{- if eq .type "InternalIP" }}{{ $addresses = append (without $addresses .address) "node" }}{{ end }}
        {{- end }}
        {{- if lt (len (uniq $addresses)) 2 }}{{ $withOneLink = .metadata.name }}{{ end }}
      {{- end }}
    {{- end }}
    {{- if ne (len $names) 2 }}
      {{- fail (printf "quorum.store=pair needs exactly two nodes, but quorum.nodeSelector matches %d %v: label two nodes and select them, or use quorum.store=etcd on three or more" (len $names) $names) }}
    {{- end }}
    {{- if and $withOneLink (eq $witness.kind "none") }}
      {{- fail (printf "quorum.witness.kind=none needs two independent links, but %s has one: name another in its annotation twinrun.dev/replication-links, or use a witness" $withOneLink) }}
    {{- end }}
  {{- end }}
{{- end }}
