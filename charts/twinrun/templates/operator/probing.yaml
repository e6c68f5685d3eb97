{{- include "twinrun.prepareValues" . -}}
{{- if include "twinrun.probing" . }}
# Additional operator permissions for probing.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-probing
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # The probers' certificate. With resourceNames, `create` allows only server-side apply.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [twinrun-prober-tls]
    verbs: [get, create, patch, delete]
  # The Services that VMs depend on.
  - apiGroups: [""]
    resources: [services]
    verbs: [get]
  # Usage charts. OpenShift requires `delete` to set the owner reference of an object that was restored from a backup.
  - apiGroups: [twinrun.dev]
    resources: [usagehistories]
    verbs: [get, create, patch, delete]
  - apiGroups: [twinrun.dev]
    resources: [usagehistories/status]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-probing
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-probing
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
{{- end }}
