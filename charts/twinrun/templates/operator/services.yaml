{{- include "twinrun.prepareValues" . -}}
# What the operator needs to route a VM's Services to the running replica. policies/service-routing.yaml limits these rights.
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
  # It deletes none, but with OwnerReferencesPermissionEnforcement, as on OpenShift, a change of owner needs that right.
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
