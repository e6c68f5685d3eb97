{{- include "twinrun.prepareValues" . -}}
{{- if or .Values.vault.enabled .Values.vault.endpoint }}
# Additional operator permissions for recovering VMs from a vault.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-recovery
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # A volume is restored in the namespace that has the vault credentials, then rebound in the VM's namespace.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [patch]
  # To read the consent annotation twinrun.dev/may-recover.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  # To isolate test VMs from the network.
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
# Volume restore pods and their progress.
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
    resources: [pods/log]
    verbs: [get]
  {{- if include "twinrun.isOpenShift" . }}
  # These pods run as QEMU's user. OpenShift admits a fixed UID only under an SCC that the pod's creator may use.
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
