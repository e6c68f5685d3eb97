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
# Minimal permissions, because a compromised node exposes this token. A policy limits each agent to its own node's reports.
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
  # Quorum endpoint discovery.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # The CA certificate.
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
  # The agent requests its certificate; the operator approves and signs it.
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
