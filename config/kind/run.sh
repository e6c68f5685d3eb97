#!/usr/bin/env bash
# `make kind`: runs `make e2e CLUSTER=existing` on a temporary kind cluster with Multus and KubeVirt's published images.
#
#   KUBEVIRT=newest           oldest, newest, or a release such as v1.8.4
#   KEEP=1                    does not delete the cluster; the next run replaces it
#   TWINRUN_ACCELERATOR=tcg   emulates the VM even if there is a /dev/kvm
#
# The cluster has its own kubeconfig, so no other cluster is touched. After a failure, its logs are in build/logs/kind.
set -euo pipefail
cd "$(dirname "$0")/../.."

oldest_kubevirt=v1.4.1
multus=v4.2.4
cni_plugins=v1.9.1
# The default images of kind 0.27 and 0.31. The first has the oldest Kubernetes that the chart accepts. The second has image
# volumes enabled, which KubeVirt 1.9 uses for containerDisks.
older_node=kindest/node:v1.32.2@sha256:f226345927d7e348497136874b6d207e0b32cc52154ad8323129352923a3142f
newer_node=kindest/node:v1.35.0@sha256:452d707d4862f52530247495d180205e029056831160e22870e37e3f6c1ac31f

cluster=twinrun-test
# Sorts after "kind", so that Docker still uses kind's network for the nodes' default route and names.
network=twinrun-test-lan
# No public registry serves this name, so a node can only run the images that were built here.
registry=localhost/twinrun-test
state=build/kind
logs=build/logs/kind
cache=${TWINRUN_CACHE:-$HOME/.cache/twinrun}
export KUBECONFIG=$PWD/$state/kubeconfig KIND_EXPERIMENTAL_PROVIDER=docker

report() { echo "make kind: $*" >&2; }
fail() {
  report "$*"
  exit 1
}
download() { curl --fail --silent --show-error --location --retry 3 --max-time 300 "$1"; }

check_host() {
  local program platform instances
  for program in docker kind kubectl helm curl flock; do
    command -v $program >/dev/null || fail "$program is not on the PATH: install it, or use make lab, which needs no Docker"
  done
  platform=$(docker info --format '{{.OSType}}/{{.Architecture}}') ||
    fail "the Docker engine does not respond: start it, and check that this user may run docker info"
  [ "$platform" = linux/x86_64 ] || fail "Docker runs on $platform: use an engine on linux/x86_64"
  if [[ $(kind version) =~ v0[.]([0-9]+) ]] && ((BASH_REMATCH[1] < 31)); then
    fail "kind is ${BASH_REMATCH[0]}: install v0.31 or later"
  fi
  instances=$(cat /proc/sys/fs/inotify/max_user_instances 2>/dev/null || echo 512)
  ((instances >= 512)) || report 'if pods fail with "too many open files", run: sysctl fs.inotify.max_user_instances=512'
}

choose_versions() {
  case ${KUBEVIRT:-newest} in
    oldest) kubevirt=$oldest_kubevirt ;;
    newest)
      kubevirt=$(download https://storage.googleapis.com/kubevirt-prow/release/kubevirt/kubevirt/stable.txt) ||
        fail "cannot look up the newest KubeVirt: check the internet connection, or name a release in KUBEVIRT"
      ;;
    *) kubevirt=$KUBEVIRT ;;
  esac
  [[ $kubevirt =~ ^v1[.]([4-9]|[1-9][0-9])[.][0-9]+(-[a-z]+[.][0-9]+)?$ ]] ||
    fail "KUBEVIRT is $kubevirt: use oldest, newest, or a release from v1.4.0 on, such as $oldest_kubevirt"
  if ((BASH_REMATCH[1] < 8)); then node_image=$older_node; else node_image=$newer_node; fi
}

# Everything is downloaded and built first, so that a wrong version or a broken build needs no cluster to show.
download_releases() {
  download "https://github.com/kubevirt/kubevirt/releases/download/$kubevirt/kubevirt-operator.yaml" >$state/kubevirt.yaml ||
    fail "cannot download KubeVirt $kubevirt: check KUBEVIRT and the internet connection"
  # Even at a release's tag, the manifest names the image of the development branch.
  download "https://raw.githubusercontent.com/k8snetworkplumbingwg/multus-cni/$multus/deployments/multus-daemonset-thick.yml" |
    sed "s/:snapshot-thick/:$multus-thick/" >$state/multus.yaml
  download "https://github.com/containernetworking/plugins/releases/download/$cni_plugins/cni-plugins-linux-amd64-$cni_plugins.tgz" \
    >$state/cni-plugins.tgz
}

build_images() {
  local version entry
  version=$(sed -n 's/^appVersion: //p' charts/twinrun/Chart.yaml)
  images=()
  for entry in twinrun=twinrun hook=twinrun-hook vault=twinrun-vault; do
    images+=("$registry/${entry#*=}:$version")
    docker build --file config/image/Containerfile --target "${entry%=*}" --tag "${images[-1]}" .
  done
}

delete_cluster() {
  kind delete cluster --name $cluster || return
  if docker network inspect $network >/dev/null 2>&1; then
    docker network rm $network
  fi
}

# The layer-2 network of config/samples/existing-cluster.yaml: a bridge br1 on every node, joined by a second Docker network.
connect_nodes() {
  local nodes node
  nodes=$(kind get nodes --name $cluster)
  docker network create $network
  for node in $nodes; do
    docker network connect $network "$node"
    docker exec "$node" sh -ec '
      ip address flush dev eth1
      ip link add br1 up type bridge
      ip link set eth1 master br1
      # Bridged frames pass the rules of kube-proxy, as on a server. Only kind masquerades packets of any source.
      sysctl --ignore --write net.bridge.bridge-nf-call-iptables=1
      iptables --wait --table nat --insert POSTROUTING --out-interface br1 --jump ACCEPT'
    docker exec --interactive "$node" tar -xzf - -C /opt/cni/bin ./bridge ./static <$state/cni-plugins.tgz
  done
}

install_multus() {
  kubectl apply --filename $state/multus.yaml
  # The manifest's limit of 50 MiB is too low when many pods start at once.
  kubectl set resources daemonset/kube-multus-ds --namespace kube-system --containers kube-multus --limits cpu=1,memory=256Mi
  kubectl rollout status daemonset/kube-multus-ds --namespace kube-system --timeout 5m
}

install_kubevirt() {
  local emulation=true
  if [ "${TWINRUN_ACCELERATOR:-}" != tcg ] && docker exec $cluster-worker test -c /dev/kvm; then
    emulation=false
  fi
  report "installing KubeVirt $kubevirt with useEmulation: $emulation"
  kubectl apply --filename $state/kubevirt.yaml
  kubectl rollout status deployment/virt-operator --namespace kubevirt --timeout 10m
  kubectl apply --filename - <<END
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: { name: kubevirt, namespace: kubevirt }
spec:
  infra: { replicas: 1 }
  configuration:
    developerConfiguration: { featureGates: [Sidecar], useEmulation: $emulation }
END
  kubectl wait kubevirt/kubevirt --namespace kubevirt --for condition=Available --timeout 15m
}

# The cluster may be in any state, so every step continues after an error.
save_logs() {
  kind export logs $logs --name $cluster || true
  kubectl get nodes,pods,events --all-namespaces --output wide --request-timeout 30s >$logs/objects.txt 2>&1 || true
  kubectl get kubevirts --all-namespaces --output yaml --request-timeout 30s >$logs/kubevirt.yaml 2>&1 || true
  report "FAILED with KubeVirt $kubevirt: see ${logs%/*}"
}

finish() {
  local status=$?
  if ((status != 0)); then
    mkdir -p $logs
    save_logs
  fi
  if [ "${KEEP:-}" = 1 ]; then
    report "to use the cluster: export KUBECONFIG=$KUBECONFIG"
    report "to delete it: kind delete cluster --name $cluster && docker network rm $network"
  else
    delete_cluster
    rm -rf $state
  fi
  exit $status
}

check_host
choose_versions
mkdir -p "$cache" $state
exec 9>"$cache/kind.lock"
flock --nonblock 9 || fail "another run is using the cluster $cluster: wait for it to end"
download_releases
build_images
delete_cluster
rm -rf $logs
trap finish EXIT
trap 'exit 130' INT TERM HUP
# Without --retain, kind deletes the nodes of a failed start, and their logs.
kind create cluster --name $cluster --config config/kind/cluster.yaml --image $node_image --retain --wait 5m
connect_nodes
install_multus
install_kubevirt
kind load docker-image --name $cluster "${images[@]}"
make --no-print-directory e2e CLUSTER=existing IMAGE_REGISTRY=$registry
