{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.guests.create .Values.guests.namespace }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Values.guests.namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "guests") | nindent 4 }}
    pod-security.kubernetes.io/enforce: {{ .Values.guests.podSecurity }}
    # Both replicas intentionally share a MAC address.
    mutatevirtualmachines.kubemacpool.io: ignore
  # May contain replicas from 0.1.0, so only an administrator deletes it.
  {{- include "twinrun.retainedAnnotations" (list .) }}
{{- end }}
