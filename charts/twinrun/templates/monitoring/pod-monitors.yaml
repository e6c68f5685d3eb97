{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.monitoring.podMonitor (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- /* Prometheus shows the certificate in the Secret twinrun-metrics-tls, which the operator keeps. Certificates of Twinrun name
       services and nodes, not addresses, so Prometheus cannot compare them with the address it called; that it was called by
       Twinrun's authority is checked all the same by who answers. */}}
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
        # An agent and its successor have one address. With the same labels Prometheus takes them for one target.
        - { action: labeldrop, regex: pod }
        {{- end }}
      # Agents and operator tell of other nodes and namespaces than their own. Prometheus puts these aside as exported_* in favour of
      # the pod's; honorLabels would do, but some installations forbid it (overrideHonorLabels).
      metricRelabelings:
        - { sourceLabels: [exported_node], regex: (.+), targetLabel: node }
        - { sourceLabels: [exported_namespace], regex: (.+), targetLabel: namespace }
      tlsConfig:
        insecureSkipVerify: true
        cert: { secret: { name: twinrun-metrics-tls, key: tls.crt } }
        keySecret: { name: twinrun-metrics-tls, key: tls.key }
{{- end }}
{{- end }}
