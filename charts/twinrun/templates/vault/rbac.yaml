{{- include "twinrun.prepareValues" . -}}
{{- if or .Values.vault.enabled .Values.vault.endpoint }}
# What the operator needs besides where guests are recovered from a vault.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-recovery
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines]
    verbs: [create]
  # A volume is filled beside the vault's key, and moves to a claim in the guest's namespace.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [patch]
  # Whose guests may be recovered there (annotation twinrun.dev/may-recover).
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  # The guest of a test is cut off from the network.
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, create, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-recovery
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-recovery
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
---
# The pods that fill volumes, and how far they are.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-operator-recovery
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  {{- if include "twinrun.isOpenShift" . }}
  # These pods write as QEMU's user, and OpenShift admits a fixed user only by constraints that the pod's maker may use.
  - apiGroups: [security.openshift.io]
    resources: [securitycontextconstraints]
    resourceNames: [nonroot-v2]
    verbs: [use]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-operator-recovery
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-operator-recovery
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
{{- end }}
