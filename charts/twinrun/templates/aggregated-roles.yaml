{{- include "twinrun.prepareValues" . -}}
# What the roles that Kubernetes gives people mean for ProtectedVMs. GuestPairs are nobody's but Twinrun's.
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
  # Of the cluster: who names them for a guest has to see them; to change them is for administrators of the cluster.
  - apiGroups: [twinrun.dev]
    resources: [splitsitepairs, drpolicies]
    verbs: [get, list, watch]
  {{- else if $.Values.screens.enabled }}
  # Whoever sees a screen can type there, too. KubeVirt gives this right to the same roles.
  - apiGroups: [subresources.twinrun.dev]
    resources: [protectedvms/screen, protectedvms/serial]
    verbs: [get]
  {{- end }}
{{- end }}
---
# What `kubectl twinrun import` and `export` need besides. A WebSocket to a pod begins with a GET, and since Kubernetes 1.35 takes
# `create` as well.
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
    verbs: [get, create, patch]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes]
    verbs: [get, create]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [get]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/pause, virtualmachineinstances/unpause]
    verbs: [update]
