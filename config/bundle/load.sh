#!/usr/bin/env bash
# Loads the bundle that this script is in onto a node: the images into containerd, and the kubectl plugin and Helm into
# /usr/local/bin. It needs no network, and can be repeated.
#
# usage: load.sh      as root, on every node
#
# CONTAINERD_ADDRESS: containerd's socket, if it is neither k3s's nor the default one.
# PREFIX: where to install the programs, instead of /usr/local.
set -euo pipefail
cd "$(dirname "$0")"
prefix=${PREFIX:-/usr/local}

fail() {
  echo "load.sh: $*" >&2
  exit 1
}

ctr=(ctr --namespace k8s.io)
if command -v k3s >/dev/null; then
  ctr=(k3s "${ctr[@]}")
fi

# Pods are not replaced when a name gets another image, so the nodes would end up with different code under one version.
refuse_other_build() {
  local name digest loaded
  while read -r name digest; do
    loaded=$("${ctr[@]}" images list "name==$name" | awk 'NR > 1 { print $3 }')
    if [[ $name == localhost/* && $loaded != "" && $loaded != "$digest" ]]; then
      fail "this node has another build of $name: load the bundle that it came from, or raise the version and build again"
    fi
  done <images.txt
}

# There is no registry to pull them from again, so they are pinned against the kubelet's garbage collection. k3s sets the same label
# for the archives in its images directory, but would also read those again at every start.
load_images() {
  local name runtime
  "${ctr[@]}" images import images.tar
  while read -r name _; do
    "${ctr[@]}" images label "$name" io.cri-containerd.pinned=pinned >/dev/null
  done <images.txt
  runtime=$("${ctr[@]}" version | awk '$1 == "Version:" { version = $2 } END { sub(/^v/, "", version); print version }')
  if ! printf '%s\n' 1.7.15 "$runtime" | sort --version-sort --check=quiet; then
    echo "load.sh: warning: containerd $runtime may let the kubelet delete pinned images: upgrade it to 1.7.15 or later" >&2
  fi
}

install_programs() {
  local home=$prefix/lib/kubectl-twinrun name
  rm -rf "$home"
  mkdir -p "$home" "$prefix/bin"
  tar --extract --gzip --file "$(awk '$2 ~ /^kubectl-twinrun-/ { print $2 }' SHA256SUMS)" --directory "$home"
  for name in kubectl-twinrun kubectl_complete-twinrun; do
    ln -sf "$home/node_modules/twinrun/src/main/$name.sh" "$prefix/bin/$name"
  done
  command -v helm >/dev/null || install helm "$prefix/bin/helm"
}

[ $# = 0 ] || fail "takes no arguments"
sha256sum --check --quiet SHA256SUMS || fail "the bundle is incomplete or damaged: copy it again"
"${ctr[@]}" version >/dev/null ||
  fail "ctr cannot reach containerd: run this as root, and set CONTAINERD_ADDRESS if needed. Other runtimes need a registry"
refuse_other_build
load_images
install_programs
echo "Loaded the bundle. When every node has it, run: kubectl twinrun install"
