{{- include "twinrun.prepareValues" . -}}
{{- if .Values.quorum.install }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-quorum
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "quorum") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
{{- if eq .Values.quorum.store "lease" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-quorum
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "quorum") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # Quorum records. The quorum lists them to limit their number, and never deletes them.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-quorum
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "quorum") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-quorum
subjects:
  - { kind: ServiceAccount, name: twinrun-quorum, namespace: {{ .Namespace | quote }} }
{{- end }}
{{- if include "twinrun.ownEtcd" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-etcd
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "etcd") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
{{- end }}
{{- end }}
