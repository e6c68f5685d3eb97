{{- include "twinrun.prepareValues" . -}}
# Extends the built-in view, edit and admin roles. GuestPairs are internal, and are not included.
{{- $roles := dict "view" (list "get" "list" "watch") "edit" (list "create" "update" "patch" "delete" "deletecollection") }}
{{- range $name, $verbs := $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-{{ $name }}
  labels:
    {{- include "twinrun.labels" (list $ "") | nindent 4 }}
    {{- if eq $name "view" }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    {{- end }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
  {{- include "twinrun.annotations" (list $) }}
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [{{ join ", " $verbs }}]
  {{- if eq $name "view" }}
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/status]
    verbs: [get]
  - apiGroups: [twinrun.dev]
    resources: [usagehistories]
    verbs: [get, list, watch]
  # Cluster-scoped: users read these in order to reference them, but only cluster administrators change them.
  - apiGroups: [twinrun.dev]
    resources: [splitsitepairs, drpolicies]
    verbs: [get, list, watch]
  # In a namespace, the list has only the VMs that the namespace may recover.
  - apiGroups: [subresources.twinrun.dev]
    resources: [vaultvms]
    verbs: [list]
  {{- else if $.Values.screens.enabled }}
  # Console access includes keyboard input. KubeVirt grants it to the same roles.
  - apiGroups: [subresources.twinrun.dev]
    resources: [protectedvms/screen, protectedvms/serial]
    verbs: [get]
  {{- end }}
{{- end }}
---
# Additional permissions for `kubectl twinrun import` and `export`. A WebSocket to a pod needs `get` and, since Kubernetes 1.35,
# also `create`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-transfer
  labels:
    {{- include "twinrun.labels" (list $ "") | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
  {{- include "twinrun.annotations" (list $) }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, create, delete]
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, create, patch]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes]
    verbs: [get, create]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [get]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/pause, virtualmachineinstances/unpause]
    verbs: [update]
