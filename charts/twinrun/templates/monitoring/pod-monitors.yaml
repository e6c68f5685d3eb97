{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.monitoring.podMonitor (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- /*
Prometheus authenticates with the operator-managed Secret twinrun-metrics-tls. Twinrun's certificates name services and nodes, not
IP addresses, so Prometheus cannot match them to the scrape address. The target still verifies the client certificate.
*/}}
{{- $components := list "agent" "operator" }}
{{- if .Values.vault.enabled }}
{{- $components = append $components "vault" }}
{{- end }}
{{- if .Values.watchdog.enabled }}
{{- $components = append $components "watchdog" }}
{{- end }}
{{- range $component := $components }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: twinrun-{{ $component }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ $component $.Values.monitoring.labels) | nindent 4 }}
  {{- include "twinrun.annotations" (list $) }}
spec:
  selector:
    matchLabels:
      {{- include "twinrun.selector" $component | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      relabelings:
        - { sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node }
        {{- if eq $component "agent" }}
        # The port is named by an init container.
        - { replacement: agent, targetLabel: container }
        # An agent and its successor share an address. Identical labels make them one target.
        - { action: labeldrop, regex: pod }
        {{- end }}
      # Metrics can describe other nodes and namespaces than the pod's own. Prometheus renames such labels to exported_*, so
      # restore them here. Some installations forbid honorLabels (overrideHonorLabels).
      metricRelabelings:
        - { sourceLabels: [exported_node], regex: (.+), targetLabel: node }
        - { sourceLabels: [exported_namespace], regex: (.+), targetLabel: namespace }
      tlsConfig:
        insecureSkipVerify: true
        cert: { secret: { name: twinrun-metrics-tls, key: tls.crt } }
        keySecret: { name: twinrun-metrics-tls, key: tls.key }
{{- end }}
{{- end }}
