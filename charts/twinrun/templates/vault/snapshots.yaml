{{- include "twinrun.prepareValues" . -}}
{{- if .Values.snapshots.enabled }}
# Lets the operator create the DRPolicy for snapshots. This role owns that policy, so Kubernetes deletes both together.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-snapshots
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # `delete` is needed to set an owner where the admission plugin OwnerReferencesPermissionEnforcement is on, as on OpenShift.
  - apiGroups: [twinrun.dev]
    resources: [drpolicies]
    resourceNames: [twinrun-snapshots]
    verbs: [create, patch, delete]
  - apiGroups: [rbac.authorization.k8s.io]
    resources: [clusterroles]
    resourceNames: [twinrun-operator-snapshots]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-snapshots
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-snapshots
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
{{- end }}
