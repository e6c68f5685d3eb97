{{- include "twinrun.prepareValues" . -}}
{{- if .Values.guests.create }}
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
    # Second sides of guests are in it: it goes when nobody needs it any more, by hand.
    helm.sh/resource-policy: keep
    {{- with omit .Values.commonAnnotations "helm.sh/resource-policy" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
