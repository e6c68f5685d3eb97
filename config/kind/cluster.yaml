# A three-node cluster, with one node for each etcd member:
#   kind create cluster --config config/kind/cluster.yaml
# Then install KubeVirt (with useEmulation if there is no /dev/kvm) and the chart.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: twinrun
nodes:
  - role: control-plane
    image: docker.io/kindest/node:v1.34.0
  - role: worker
    image: docker.io/kindest/node:v1.34.0
  - role: worker
    image: docker.io/kindest/node:v1.34.0
