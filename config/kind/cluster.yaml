# The cluster of `make kind`: three nodes, one for each etcd member. VMs run on the two workers. run.sh selects the node image.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
  - role: control-plane
  - role: worker
  - role: worker
