#!/usr/bin/env bash
# Makes a Debian host a node for Twinrun: its networks, k3s, Multus, KubeVirt and CDI, and the bundle that this script is in.
# It needs root and internet access. A second run leaves a running k3s and existing add-ons as they are.
#
# The steps follow the manuals of k3s and KubeVirt. The project's tests cannot run k3s: see docs/reference/compatibility.md.
set -euo pipefail
k3s_version=v1.34.3+k3s1
multus_version=v4.2.312
kubevirt=https://github.com/kubevirt/kubevirt/releases/download/v1.9.0
cdi=https://github.com/kubevirt/containerized-data-importer/releases/download/v1.66.0
data=/var/lib/rancher/k3s

usage="usage: prepare-host.sh ROLE --address IP [--join IP] [--clients PORT] [--direct PORT=IP/LENGTH]
  ROLE        first, server or witness; without a witness node, single or agent
  --address   this host's IPv4 address on the management network, which it must have already
  --join      the address of a running server, for the roles server, witness and agent. K3S_TOKEN spares the prompt
  --clients   the port to the clients' network, which becomes the port of the bridge br1. Not for the witness
  --direct    the port of the direct cable, and the address to give it"

fail() {
  echo "prepare-host.sh: $*" >&2
  exit 1
}

parse_arguments() {
  role=${1:-} address='' join='' clients='' direct=''
  [[ $role =~ ^(first|server|witness|single|agent)$ ]] || fail "$usage"
  shift
  while [ $# -gt 0 ]; do
    [[ $1 =~ ^--(address|join|clients|direct)$ && $# -gt 1 ]] || fail "$usage"
    printf -v "${1#--}" %s "$2"
    shift 2
  done
  local ip='[0-9]+([.][0-9]+){3}'
  [[ $address =~ ^$ip$ ]] || fail "--address must be an IPv4 address, such as 192.0.2.11"
  [[ $direct =~ ^([-_.[:alnum:]]+=$ip/[0-9]+)?$ ]] || fail "--direct must be PORT=IP/LENGTH, such as eno2=198.51.100.11/24"
  case $role in
    first | single) [ "$join" = "" ] || fail "the role $role starts a new cluster: omit --join" ;;
    *) [[ $join =~ ^$ip$ ]] || fail "the role $role needs --join with the IPv4 address of a running server" ;;
  esac
  [[ $role = witness || $clients != "" ]] || fail "the role $role needs --clients, such as --clients eno1"
  [[ $role != witness || $clients$direct = "" ]] || fail "the witness runs no VMs: omit --clients and --direct"
}

# A port that carries another address may be the one through which the administrator is connected.
# usage: require_free_port FLAG PORT [ITS_ADDRESS]
require_free_port() {
  local addresses
  addresses=$(ip -oneline -4 address show dev "$2" scope global | awk '{ print $4 }') || fail "$1: there is no port $2"
  [[ $addresses = "" || $addresses = "${3:-}" ]] || fail "$1: $2 has the address $addresses: name an unused port"
}

check_host() {
  [ "$(id -u)" = 0 ] || fail "run this as root"
  management=$(ip -oneline address show to "$address" | awk 'NR == 1 { print $2 }')
  [ "$management" != "" ] || fail "--address: no port of this host has $address"
  [ "$role" != witness ] || return 0
  [ "$clients" != "${direct%%=*}" ] || fail "--clients and --direct must name different ports"
  require_free_port --clients "$clients"
  [ "$direct" = "" ] || require_free_port --direct "${direct%%=*}" "${direct#*=}"
  grep --quiet --word-regexp --extended-regexp 'vmx|svm' /proc/cpuinfo || fail "KVM needs virtualization: enable it in the firmware"
  # On the kubelet's file system, growing disk images would make both servers evict their pods at the same time.
  mountpoint --quiet $data/storage || fail "mount a separate file system for the VMs' disks at $data/storage, also in /etc/fstab"
}

configure_networks() {
  local file=/etc/network/interfaces.d/twinrun port=${direct%%=*}
  printf '%s\n' 'auto br1' 'iface br1 inet manual' "    bridge_ports $clients" '    bridge_stp off' >$file
  ifup br1
  if [ "$direct" != "" ]; then
    printf '%s\n' "auto $port" "iface $port inet static" "    address ${direct#*=}" >>$file
    ifup "$port"
  fi
}

# Without this, a shutdown stops the network while the pods still run, and then kills the VMs.
enable_graceful_shutdown() {
  mkdir -p $data/agent/etc/kubelet.conf.d /etc/systemd/logind.conf.d
  printf '%s\n' 'apiVersion: kubelet.config.k8s.io/v1beta1' 'kind: KubeletConfiguration' 'shutdownGracePeriod: 180s' \
    'shutdownGracePeriodCriticalPods: 60s' >$data/agent/etc/kubelet.conf.d/50-shutdown.conf
  # Sorts after the limit of 30 s that the package unattended-upgrades sets.
  printf '%s\n' '[Login]' 'InhibitDelayMaxSec=180' >/etc/systemd/logind.conf.d/zz-kubelet.conf
  systemctl restart systemd-logind
}

install_k3s() {
  local flags=(--node-ip "$address" --flannel-iface "$management") server=(--server "https://$join:6443")
  case $role in
    first | single) flags=(server --cluster-init "${flags[@]}") ;;
    server | agent) flags=("$role" "${server[@]}" "${flags[@]}") ;;
    witness)
      flags=(server "${server[@]}" "${flags[@]}" --disable-apiserver --disable-controller-manager --disable-scheduler
        --node-taint node-role.kubernetes.io/etcd=true:NoSchedule)
      ;;
  esac
  if [[ $join != "" && ${K3S_TOKEN:-} = "" ]]; then
    read -r -s -p "Token, from $data/server/token on $join: " K3S_TOKEN && echo
    [ "$K3S_TOKEN" != "" ] || fail "the token is missing: enter it, or set K3S_TOKEN"
    export K3S_TOKEN
  fi
  # A k3s that is installed but stopped may be newer than this script's.
  if command -v k3s >/dev/null; then
    export INSTALL_K3S_SKIP_DOWNLOAD=true
  fi
  curl --silent --show-error --fail --location https://get.k3s.io |
    INSTALL_K3S_VERSION=$k3s_version INSTALL_K3S_FORCE_RESTART=true sh -s - "${flags[@]}"
}

# usage: retry WHAT COMMAND...
retry() {
  local deadline=$((SECONDS + 900))
  echo "Waiting for $1"
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for $1: see journalctl --unit 'k3s*', and run this again"
    sleep 2
  done
}

# Applying an add-on again would revert its later settings and upgrades. An operator's resource is created last.
# usage: create_once KIND NAMESPACE NAME FILE...
create_once() {
  local found file
  found=$(kubectl get customresourcedefinition "$1" --ignore-not-found --output name)
  [ "$found" = "" ] || found=$(kubectl get "$1" "$3" --namespace "$2" --ignore-not-found --output name)
  [ "$found" = "" ] || return 0
  for file in "${@:4}"; do
    kubectl apply --server-side --filename "$file"
    retry "$1" kubectl wait "customresourcedefinition/$1" --for condition=Established
  done
}

install_add_ons() {
  retry "k3s's Helm controller" kubectl get helmcharts.helm.cattle.io
  create_once helmcharts.helm.cattle.io kube-system multus - <<END
apiVersion: helm.cattle.io/v1
kind: HelmChart
metadata: { name: multus, namespace: kube-system }
spec:
  repo: https://rke2-charts.rancher.io
  chart: rke2-multus
  version: $multus_version
  targetNamespace: kube-system
  valuesContent: |-
    config:
      cni_conf:
        confDir: $data/agent/etc/cni/net.d
        binDir: $data/data/cni/
        kubeconfig: $data/agent/etc/cni/net.d/multus.d/multus.kubeconfig
        multusAutoconfigDir: $data/agent/etc/cni/net.d
END
  create_once cdis.cdi.kubevirt.io cdi cdi $cdi/cdi-operator.yaml $cdi/cdi-cr.yaml
  # With one control plane node, KubeVirt's own pods must be allowed elsewhere, or its drain never ends.
  local infra=''
  [ "$role" != single ] || infra='infra: { nodePlacement: {} }'
  create_once kubevirts.kubevirt.io kubevirt kubevirt $kubevirt/kubevirt-operator.yaml - <<END
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: { name: kubevirt, namespace: kubevirt }
spec:
  configuration:
    developerConfiguration: { featureGates: [Sidecar], disabledFeatureGates: [ImageVolume] }
  $infra
END
  retry KubeVirt kubectl wait kubevirt/kubevirt --namespace kubevirt --for condition=Available
  retry CDI kubectl wait cdi/cdi --for condition=Available
}

parse_arguments "$@"
check_host
apt-get update --quiet
apt-get install --yes --quiet curl ca-certificates dbus ifupdown bridge-utils
[ "$role" = witness ] || configure_networks
if ! systemctl is-active --quiet k3s k3s-agent; then
  enable_graceful_shutdown
  install_k3s
fi
retry containerd k3s ctr version
"$(dirname "$0")/load.sh"
if [[ $role != witness && $role != agent ]]; then
  export KUBECONFIG=/etc/rancher/k3s/k3s.yaml
  mkdir -p ~/.kube
  [ -e ~/.kube/config ] || ln -sf $KUBECONFIG ~/.kube/config
  # With two servers the add-ons wait for the second one, so that their pods are spread over both.
  [ "$role" = first ] || install_add_ons
fi
echo "This host is ready. Another one joins with the token in $data/server/token on a server."
