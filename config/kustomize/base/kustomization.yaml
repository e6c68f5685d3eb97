# kubectl apply --server-side --kustomize config/kustomize/base
#
# The chart with its own values: a quorum over an etcd of three. Set image names and values by an overlay, or use the chart. There
# is no guard against removal here, as kustomize has no hooks.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - twinrun.yaml
