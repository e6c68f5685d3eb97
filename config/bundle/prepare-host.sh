#!/usr/bin/env bash
# Makes a Debian host a node for Twinrun: its networks, k3s, Multus, KubeVirt and CDI, and the bundle that this script is in.
# It needs root and internet access. A repeat applies other ports, refuses another place in the cluster, and leaves a running k3s and
# existing add-ons as they are.
#
# The steps follow the manuals of k3s and KubeVirt. The project's tests have a stand-in for k3s: see docs/reference/compatibility.md.
set -euo pipefail
k3s_version=v1.37.4+k3s1
multus_version=4.3.213
kubevirt=https://github.com/kubevirt/kubevirt/releases/download/v1.10.0
cdi=https://github.com/kubevirt/containerized-data-importer/releases/download/v1.67.0
data=/var/lib/rancher/k3s
interfaces=/etc/network/interfaces.d/twinrun
helpers=/usr/local/lib/twinrun
# k3s's pods and Services.
cluster_names=10.42.0.0/16,10.43.0.0/16,.svc,.cluster.local

usage="usage: prepare-host.sh ROLE --address IP [--join IP] [--clients PORT] [--direct PORT=IP/LENGTH]
  ROLE        first, server or witness; without a witness node, single or agent
  --address   this host's IPv4 address on the management network, which it must have already
  --join      the address of a running server, for the roles server, witness and agent. K3S_TOKEN spares the prompts
  --clients   the port to the clients' network, which becomes the port of the bridge br1. Not for the witness
  --direct    the port of the direct cable, and the address to give it
INSTALL_K3S_VERSION selects another k3s than $k3s_version: a new host needs the version of the cluster that it joins.
Behind a proxy, export https_proxy and http_proxy."

fail() {
  echo "prepare-host.sh: $*" >&2
  exit 1
}

# usage: select_k3s_version ITS_SOURCE [VERSION]
select_k3s_version() {
  [[ ${2:-$k3s_version} =~ ^v1[.][0-9]+[.][0-9]+[+]k3s[0-9]+$ ]] || fail "$1 must be a release of k3s, such as $k3s_version"
  k3s_version=${2:-$k3s_version}
}

parse_arguments() {
  role=${1:-} address='' join='' clients='' direct='' service=k3s
  [[ $role =~ ^(first|server|witness|single|agent)$ ]] || fail "$usage"
  [ "$role" != agent ] || service=k3s-agent
  shift
  while [ $# -gt 0 ]; do
    [[ $1 =~ ^--(address|join|clients|direct)$ && $# -gt 1 ]] || fail "$usage"
    printf -v "${1#--}" %s "$2"
    shift 2
  done
  local byte='(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])' length='(3[0-2]|[12]?[0-9])'
  local ip="$byte([.]$byte){3}"
  [[ $address =~ ^$ip$ ]] || fail "--address must be an IPv4 address, such as 192.0.2.11"
  [[ $direct =~ ^([-_.[:alnum:]]+=$ip/$length)?$ ]] || fail "--direct must be PORT=IP/LENGTH, such as eno2=198.51.100.11/24"
  case $role in
    first | single) [ "$join" = "" ] || fail "the role $role starts a new cluster: omit --join" ;;
    *) [[ $join =~ ^$ip$ && $join != "$address" ]] || fail "the role $role needs --join with the IPv4 address of another server" ;;
  esac
  [[ $role = witness || $clients != "" ]] || fail "the role $role needs --clients, such as --clients eno1"
  [[ $role != witness || $clients$direct = "" ]] || fail "the witness runs no VMs: omit --clients and --direct"
  select_k3s_version INSTALL_K3S_VERSION "${INSTALL_K3S_VERSION:-}"
}

# Prints the arguments of this script that k3s runs with, or nothing until it has joined a cluster. Until then they may be corrected.
read_k3s_arguments() {
  local unit=$service other flags
  [ -e $data/agent/client-kubelet.crt ] || systemctl is-active --quiet k3s k3s-agent || return 0
  for other in k3s-agent k3s; do
    ! systemctl is-enabled --quiet $other 2>/dev/null || unit=$other
  done
  flags=$(systemctl show $unit --property ExecStart --value)
  case $flags in
    '') return 0 ;;
    *' agent '*) printf agent ;;
    *' --disable-apiserver'*) printf witness ;;
    *' --server'*) printf server ;;
    *) printf first ;;
  esac
  [[ $flags =~ --node-ip[\ =]([0-9.]+) ]] && printf ' --address %s' "${BASH_REMATCH[1]}" || printf ' --address %s' "$address"
  [[ ! $flags =~ --server[\ =]https://([^:\ ]+) ]] || printf ' --join %s' "${BASH_REMATCH[1]}"
}

check_k3s() {
  joined_as=$(read_k3s_arguments)
  # The roles first and single differ only in the add-ons.
  if [[ $joined_as != "" && $joined_as != "${role/single/first} --address $address${join:+ --join $join}" ]]; then
    fail "k3s was set up with: $joined_as. Use these arguments, or see \"Correct a mistake\" in docs/guides/two-servers.md"
  fi
  # k3s would wait forever.
  if [[ $joined_as = "" && $join != "" ]] && ! timeout 10 bash -c ": </dev/tcp/$join/6443" 2>/dev/null; then
    fail "--join: no k3s server responds at $join: check the address, and prepare that server first"
  fi
}

list_addresses() {
  ip -oneline -4 address show dev "$1" scope global | awk '{ print $4 }'
}

# A port that carries another address, or is part of a bond, may be the one through which the administrator is connected.
# usage: require_free_port FLAG PORT [ITS_ADDRESS]
require_free_port() {
  local addresses master
  addresses=$(list_addresses "$2" 2>/dev/null) || fail "$1: there is no port $2"
  if [[ $2 = "$management" || $addresses != "" && $addresses != "${3:-}" && "$2=$addresses" != "$earlier_direct" ]]; then
    fail "$1: $2 has the address $addresses: name an unused port"
  fi
  master=$(ip -oneline link show dev "$2" | sed -n 's/.* master \([^ ]*\).*/\1/p')
  [[ $master = "" || $master = br1 ]] || fail "$1: $2 is a part of $master: name an unused port"
}

check_networks() {
  earlier_direct=''
  [ ! -e $interfaces ] || earlier_direct=$(awk '$1 == "iface" { port = $2 } $1 == "address" { print port "=" $2 }' $interfaces)
  if [[ $direct = "" && $earlier_direct != "" ]]; then
    fail "this host has --direct $earlier_direct: pass it again, or run ifdown ${earlier_direct%%=*} and remove it from $interfaces"
  fi
  [ "$clients" != "${direct%%=*}" ] || fail "--clients and --direct must name different ports"
  require_free_port --clients "$clients"
  [ "$direct" = "" ] || require_free_port --direct "${direct%%=*}" "${direct#*=}"
  [ "$(list_addresses br1 2>/dev/null)" = "" ] || fail "br1 is only for the VMs: move its address to another port"
}

check_host() {
  [ "$(id -u)" = 0 ] || fail "run this as root"
  management=$(ip -oneline address show to "$address" | awk 'NR == 1 { print $2 }')
  [ "$management" != "" ] || fail "--address: no port of this host has $address"
  [ "$role" != witness ] || return 0
  check_networks
  grep --quiet --word-regexp --extended-regexp 'vmx|svm' /proc/cpuinfo || fail "KVM needs virtualization: enable it in the firmware"
  # On the kubelet's file system, growing disk images would make both servers evict their pods at the same time.
  mountpoint --quiet $data/storage || fail "mount a separate file system for the VMs' disks at $data/storage, also in /etc/fstab"
}

# k3s's installer stores these variables for the service. Without the exceptions, etcd's members, the API server and Multus would reach
# the cluster through the proxy. apt reads only the lower case, and Go prefers the upper case.
configure_proxy() {
  local name upper value network
  [ "${https_proxy:-}${HTTPS_PROXY:-}${http_proxy:-}${HTTP_PROXY:-}" != "" ] || return 0
  for name in http_proxy https_proxy; do
    upper=${name^^}
    value=${!name:-${!upper:-}}
    [ "$value" = "" ] || export "$name=$value" "$upper=$value"
  done
  network=$(ip -oneline address show to "$address" | awk 'NR == 1 { print $4 }')
  value=${no_proxy:+$no_proxy,}${NO_PROXY:+$NO_PROXY,}localhost,127.0.0.0/8,$network,${join:+$join,}$cluster_names
  export no_proxy=$value NO_PROXY=$value
}

install_packages() {
  local installed package missing=()
  installed=$(dpkg-query --show --showformat '${db:Status-Status} ${Package} ${Provides}\n' | grep '^installed ')
  for package in curl ca-certificates openssl dbus ifupdown bridge-utils nftables; do
    grep --quiet "^installed $package " <<<"$installed" || missing+=("$package")
  done
  # systemd-timesyncd would replace chrony or ntpsec.
  grep --quiet --word-regexp time-daemon <<<"$installed" || missing+=(systemd-timesyncd)
  if [ ${#missing[@]} != 0 ]; then
    apt-get update --quiet
    apt-get install --yes --quiet "${missing[@]}"
  fi
}

# usage: write_file PATH MODE, with the content on standard input
write_file() {
  mkdir -p "${1%/*}"
  cat >"$1.new~"
  chmod "$2" "$1.new~"
  mv "$1.new~" "$1"
}

# A repeat changes the bridge in place, because ifdown would take the VMs' ports off it.
configure_networks() {
  local port
  write_file $helpers/close-bridge 755 <<'END'
#!/bin/sh
# Creates br1 so that it carries only the VMs' traffic. Clients could otherwise reach the API server and the kubelet, and use this
# host as a router.
set -e
[ -e /sys/class/net/br1 ] || ip link add br1 type bridge
nft 'table netdev twinrun; delete table netdev twinrun
  table netdev twinrun { chain clients { type filter hook ingress device br1 priority 0; policy drop; }; }'
# These keep the host silent, also after a firewall has flushed that rule.
echo 8 >/proc/sys/net/ipv4/conf/br1/arp_ignore
[ ! -e /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/br1/disable_ipv6
END
  $helpers/close-bridge
  if [[ $earlier_direct != "" && $earlier_direct != "$direct" ]]; then
    ifdown "${earlier_direct%%=*}"
    echo "If Twinrun is installed, give it the new address of the direct cable: see docs/guides/replication-network.md"
  fi
  for port in $(ip -oneline link show master br1 | awk -F '[:@ ]+' '$2 !~ /^(veth|tap|vnet)/ { print $2 }'); do
    [ "$port" = "$clients" ] || ip link set "$port" nomaster down
  done
  port=${direct%%=*}
  {
    printf '%s\n' 'auto br1' 'iface br1 inet manual' "    pre-up $helpers/close-bridge" "    bridge_ports $clients" '    bridge_stp off'
    [ "$direct" = "" ] || printf '%s\n' "auto $port" "iface $port inet static" "    address ${direct#*=}"
  } | write_file $interfaces 644
  ifup br1 ${port:+"$port"}
  ip link set "$clients" master br1 up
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

enable_certificate_renewal() {
  local unit=twinrun-k3s-certificates
  write_file $helpers/renew-k3s-certificates 755 <<END
#!/bin/sh
# k3s's certificates last a year. It renews them only when it starts in their last 90 days, and its CAs never. A restart of k3s
# leaves the pods running.
for file in $data/agent/*.crt $data/server/tls/*.crt $data/server/tls/etcd/*.crt; do
  case \$file in *-ca.*crt | */'*.crt') continue ;; esac
  if ! openssl x509 -checkend $((60 * 86400)) -in "\$file" >/dev/null; then
    echo "Restarting k3s, because \$file expires within 60 days"
    exec systemctl try-restart 'k3s*.service'
  fi
done
END
  write_file /etc/systemd/system/$unit.service 644 <<END
[Unit]
Description=Renewal of k3s's certificates

[Service]
Type=oneshot
ExecStart=$helpers/renew-k3s-certificates
END
  write_file /etc/systemd/system/$unit.timer 644 <<END
[Timer]
OnCalendar=weekly
# The hosts' certificates expire together, and etcd needs two of the hosts.
RandomizedDelaySec=6d
Persistent=true

[Install]
WantedBy=timers.target
END
  systemctl enable --quiet --now $unit.timer
}

download() {
  curl --silent --show-error --fail --location "$1"
}

# k3s lets a host of any version join, although Kubernetes allows at most one minor version between its API servers.
prompt_for_cluster() {
  local version
  read -r -s -p "Token, from $data/server/token on $join: " K3S_TOKEN && echo
  [ "$K3S_TOKEN" != "" ] || fail "the token is missing: enter it, or set K3S_TOKEN"
  export K3S_TOKEN
  read -r -p "Version, from k3s --version on $join [$k3s_version]: " version || echo
  select_k3s_version "the version" "$version"
}

install_k3s() {
  local unit flags=(--node-ip "$address" --flannel-iface "$management") server=(--server "https://$join:6443")
  case $role in
    first | single) flags=(server --cluster-init "${flags[@]}") ;;
    server | agent) flags=("$role" "${server[@]}" "${flags[@]}") ;;
    witness)
      flags=(server "${server[@]}" "${flags[@]}" --disable-apiserver --disable-controller-manager --disable-scheduler
        --node-taint node-role.kubernetes.io/etcd=true:NoSchedule)
      ;;
  esac
  [[ $join = "" || ${K3S_TOKEN:-} != "" ]] || prompt_for_cluster
  # An attempt with other arguments may still be trying to join.
  for unit in k3s k3s-agent; do
    [ ! -e /etc/systemd/system/$unit.service ] || systemctl disable --quiet --now $unit
  done
  # Traefik would take the ports 80 and 443 from every other Service. Unlike --disable, this does not remove it from a cluster that
  # has it. With that directory, k3s's certificate commands would take an agent for a server.
  [ "$role" = agent ] || write_file $data/server/manifests/traefik.yaml.skip 644 </dev/null
  # A k3s that is installed but stopped may be newer than this script's.
  if command -v k3s >/dev/null; then
    export INSTALL_K3S_SKIP_DOWNLOAD=true
  fi
  download https://get.k3s.io | INSTALL_K3S_VERSION=$k3s_version INSTALL_K3S_SKIP_START=true sh -s - "${flags[@]}" ||
    fail "k3s $k3s_version was not installed: check the internet access, and run this again"
}

# An agent with a wrong token tries forever, and k3s's unit has no time limit.
start_k3s() {
  timeout 180 systemctl start $service || {
    journalctl --unit $service --lines 10 --output cat >&2
    fail "k3s has not started: check the token, see journalctl --unit $service, and run this again"
  }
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

# k3s creates each volume with a pod, whose image it would pull only then.
pin_volume_helper() {
  local version images image pinned=io.cri-containerd.pinned
  images=$(k3s ctr --namespace k8s.io images list --quiet "labels.\"$pinned\"==pinned")
  [[ $images != */rancher/*busybox:* ]] || return 0
  version=$(k3s --version | awk 'NR == 1 { print $3 }')
  image=$(download "https://github.com/k3s-io/k3s/releases/download/${version/+/%2B}/k3s-images.txt" | grep busybox:) ||
    fail "cannot read which images k3s $version uses: check the internet access, and run this again"
  k3s crictl pull "$image"
  k3s ctr --namespace k8s.io images label "$image" $pinned=pinned >/dev/null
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
metadata: { name: multus-crd, namespace: kube-system }
spec:
  repo: https://rke2-charts.rancher.io
  chart: rke2-multus-crd
  version: $multus_version
  targetNamespace: kube-system
---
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
  # Image volumes need Kubernetes 1.35, and this host may have an older k3s. containerDisks work without them.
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
  retry "Multus's resources" kubectl get network-attachment-definitions.k8s.cni.cncf.io
  retry "the storage class" kubectl wait deployment/local-path-provisioner --namespace kube-system --for condition=Available
}

# Only a server has the administrator's credentials, but every kubelet may read its own node and pods.
# usage: node_has JSONPATH VALUE
node_has() {
  [ "$(k3s kubectl --kubeconfig $data/agent/kubelet.kubeconfig get node "$node" --output "jsonpath={$1}")" = "$2" ]
}

# A pod is pending until its images have been pulled.
has_system_pods() {
  local pending
  node_has '.status.conditions[?(@.type=="Ready")].status' True &&
    pending=$(k3s kubectl --kubeconfig $data/agent/kubelet.kubeconfig get pods --namespace kube-system --output name \
      --field-selector "spec.nodeName=$node,status.phase=Pending") && [ "$pending" = "" ]
}

wait_for_node() {
  node=$(uname --nodename | tr '[:upper:]' '[:lower:]')
  retry "the system pods of this node" has_system_pods
  [ "$role" != witness ] || return 0
  retry "Multus on this node" compgen -G "$data/agent/etc/cni/net.d/00-multus.conf*"
  retry "KubeVirt on this node" node_has '.metadata.labels.kubevirt\.io/schedulable' true
}

parse_arguments "$@"
check_host
check_k3s
configure_proxy
install_packages
[ "$role" = witness ] || configure_networks
if [ "$joined_as" = "" ]; then
  enable_graceful_shutdown
  install_k3s
fi
start_k3s
enable_certificate_renewal
retry containerd k3s ctr version
"$(dirname "$0")/load.sh"
pin_volume_helper
if [[ $role != witness && $role != agent ]]; then
  export KUBECONFIG=/etc/rancher/k3s/k3s.yaml
  mkdir -p ~/.kube
  [ -e ~/.kube/config ] || ln -sf $KUBECONFIG ~/.kube/config
  # With two servers the add-ons wait for the second one, so that their pods are spread over both.
  [ "$role" = first ] || install_add_ons
fi
[ "$role" = first ] || wait_for_node
if [ "$(timedatectl show --property NTPSynchronized --value)" != yes ]; then
  echo "prepare-host.sh: warning: the clock is not synchronized, so certificates may be refused: give this host a time server" >&2
fi
echo "This host is ready. Another one joins with the token in $data/server/token on a server."
