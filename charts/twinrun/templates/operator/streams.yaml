{{- include "twinrun.prepareValues" . -}}
{{- if .Values.screens.enabled }}
# VNC and serial consoles, served by every operator pod.
apiVersion: v1
kind: Service
metadata:
  name: twinrun-operator
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  selector:
    {{- include "twinrun.selector" "operator" | nindent 4 }}
  ports:
    - { name: streams, port: 443, targetPort: streams }
---
# The operator adds caBundle and keeps it current.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.subresources.twinrun.dev
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  group: subresources.twinrun.dev
  version: v1alpha1
  service: { name: twinrun-operator, namespace: {{ .Namespace | quote }}, port: 443 }
  groupPriorityMinimum: 1000
  versionPriority: 15
{{- end }}
