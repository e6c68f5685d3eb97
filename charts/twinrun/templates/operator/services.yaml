{{- include "twinrun.prepareValues" . -}}
# Permissions to route a VM's Services to its primary. policies/service-routing.yaml restricts them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-services
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # The labels and the readiness gate of replicas' pods.
  - apiGroups: [""]
    resources: [pods, pods/status]
    verbs: [patch]
  # Only to change the owner, which needs `delete` under OwnerReferencesPermissionEnforcement, as on OpenShift.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-services
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-services
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
