{{- include "twinrun.prepareValues" . -}}
{{- if .Values.certManager.enabled }}
{{- /* Each CA is self-signed, so that peers trust no parent CA. */}}
{{- $names := list "twinrun-ca" }}
{{- if include "twinrun.ownEtcd" . }}
{{- $names = append $names "twinrun-etcd-ca" }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: twinrun
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  selfSigned: {}
{{- range $names }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ . }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "") | nindent 4 }}
  {{- include "twinrun.annotations" (list $) }}
spec:
  secretName: {{ . | quote }}
  isCA: true
  commonName: {{ . }}
  duration: {{ $.Values.certManager.duration }}
  {{- /* Hosts outside the cluster accept a renewed CA only from a key that they know, and etcd reads its CA only at startup. */}}
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never }
  usages: [cert sign, crl sign]
  issuerRef: { name: twinrun, kind: Issuer, group: cert-manager.io }
{{- end }}
{{- end }}
