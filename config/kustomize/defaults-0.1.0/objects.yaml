# Generated from charts/twinrun with compatibilityVersion=0.1.0 by make generate: change it there.
apiVersion: v1
kind: Namespace
metadata:
  name: twinrun-guests
  labels:
    app.kubernetes.io/component: guests
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    pod-security.kubernetes.io/enforce: privileged
    mutatevirtualmachines.kubemacpool.io: ignore
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-operator
  namespace: twinrun-guests
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups:
      - ""
    resources:
      - secrets
      - configmaps
    verbs:
      - get
      - list
      - watch
      - create
      - update
      - patch
      - delete
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-operator
  namespace: twinrun-guests
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-operator
subjects:
  - kind: ServiceAccount
    name: twinrun-operator
    namespace: twinrun
