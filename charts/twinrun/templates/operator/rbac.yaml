{{- include "twinrun.prepareValues" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-operator
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
---
# What it does wherever there are guests.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [get, list, watch, update, patch]
  - apiGroups: [twinrun.dev]
    resources: [splitsitepairs, drpolicies]
    verbs: [get, list, watch]
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/status, splitsitepairs/status, drpolicies/status]
    verbs: [update, patch]
  # Owner references that block the owner's deletion.
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/finalizers]
    verbs: [update]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances]
    verbs: [get, list, watch, create, update, patch, delete]
  # What becomes of guests whose node is drained, if their VirtualMachine does not say.
  - apiGroups: [kubevirt.io]
    resources: [kubevirts]
    verbs: [list]
  # Why the pod of a guest does not start.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  # A kubelet reports errors of a pod's network and volumes only as events.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  # Whether a VM's network can follow it.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
  # Adopted ones; it makes none and deletes none.
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines]
    verbs: [get, list, watch, update, patch]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/unfreeze]
    verbs: [update]
  {{- if .Values.screens.enabled }}
  # What it passes on to users who may get protectedvms/screen and protectedvms/serial.
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/vnc, virtualmachineinstances/console]
    verbs: [get]
  # How it authenticates API servers.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [extension-apiserver-authentication]
    verbs: [get]
  # What API servers trust of it.
  - apiGroups: [apiregistration.k8s.io]
    resources: [apiservices]
    resourceNames: [v1alpha1.subresources.twinrun.dev]
    verbs: [get, patch]
  {{- end }}
  # Whether a user may open a screen, and whether a VM's service account may clone a volume.
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
  # Clones that have passed that review.
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes/source]
    verbs: [create]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datasources]
    verbs: [get]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, update, patch, delete]
  {{- if .Values.guests.namespace }}
  # A replica that is still in the shared namespace needs copies of those that its VM names.
  - apiGroups: [""]
    resources: [secrets, configmaps]
    verbs: [get]
  {{- end }}
  # Of volumes: on which nodes they can be used.
  - apiGroups: [""]
    resources: [nodes, persistentvolumes]
    verbs: [get, list, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Certificates of agents.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [update, patch]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [twinrun.dev/node]
    verbs: [approve, sign]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
---
# What it does in its own namespace only.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-operator
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [twinrun.dev]
    resources: [guestpairs]
    verbs: [get, list, watch, create, update, patch, delete]
  # Reports of nodes that are no side any more.
  - apiGroups: [twinrun.dev]
    resources: [guestpairs/status]
    verbs: [update, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # Members of etcd and agents are replaced one after the other, as guests allow. Names of agents' pods are not known beforehand.
  - apiGroups: [apps]
    resources: [statefulsets, daemonsets, controllerrevisions]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Addresses of etcd's members, for their certificates.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list]
  # Where the quorum is, which removes the records of guests that are gone.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  # The authority and what it issued.
  - apiGroups: [""]
    resources: [secrets, configmaps]
    verbs: [get, list, watch, create, update, patch, delete]
  # Leader election; a guest's record when the quorum's store is lease.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-operator
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-operator
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
{{- if .Values.guests.namespace }}
---
# The copies for replicas that are still in the shared namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-operator
  namespace: {{ .Values.guests.namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [""]
    resources: [secrets, configmaps]
    verbs: [get, list, watch, create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-operator
  namespace: {{ .Values.guests.namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "operator") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-operator
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: {{ .Namespace | quote }} }
{{- end }}
