apiVersion: v1
kind: Namespace
metadata:
  name: twinrun
  labels:
    # The agents are privileged.
    pod-security.kubernetes.io/enforce: privileged
  annotations:
    # It holds the CAs, the quorum's records, and the snapshots with their key. Git can restore none of them.
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
