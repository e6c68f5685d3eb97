{{- include "twinrun.prepareValues" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-agent
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
---
# What a node's agent may is what a thief of the node's token may. Whose report it may write is said by a policy.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-agent
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [twinrun.dev]
    resources: [guestpairs]
    verbs: [get, list, watch]
  - apiGroups: [twinrun.dev]
    resources: [guestpairs/status]
    verbs: [patch]
  # Where the replicas of the quorum are.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # The authority's certificate.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [twinrun-ca]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-agent
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-agent
subjects:
  - { kind: ServiceAccount, name: twinrun-agent, namespace: {{ .Namespace | quote }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-agent
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  # Its certificate. Approving and signing is the operator's.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-agent
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-agent
subjects:
  - { kind: ServiceAccount, name: twinrun-agent, namespace: {{ .Namespace | quote }} }
