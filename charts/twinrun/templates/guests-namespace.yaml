{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.guests.create .Values.guests.namespace }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Values.guests.namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "guests") | nindent 4 }}
    pod-security.kubernetes.io/enforce: {{ .Values.guests.podSecurity }}
    # Two interfaces with one MAC are what protection is made of, not a mistake to report.
    mutatevirtualmachines.kubemacpool.io: ignore
  annotations:
    # Replicas of earlier releases may be in it, so only an administrator deletes it.
    helm.sh/resource-policy: keep
    {{- with omit .Values.commonAnnotations "helm.sh/resource-policy" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
