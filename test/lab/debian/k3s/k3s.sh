#!/bin/sh
# Stand-in for the k3s command. Its programs are the upstream ones of its parts, which the lab shares in /opt/k3s.
# The lab's internet serves it as each release of k3s, with that version in the output of --version.
set -eu
export PATH="/opt/k3s/bin:/opt/k3s/debian/usr/bin:/opt/k3s/debian/usr/sbin:$PATH"
# k3s itself needs no library of the host, but Node does.
export LD_LIBRARY_PATH=/opt/k3s/checkout/build/lib
export CONTAINERD_ADDRESS=/run/k3s/containerd/containerd.sock CONTAINERD_NAMESPACE=k8s.io

[ "${0##*/}" = k3s ] || set -- "${0##*/}" "$@"
case "$*" in
  --version) echo "k3s version RELEASE (lab)" ;;
  "ctr "*) exec "$@" ;;
  "kubectl "*) KUBECONFIG=${KUBECONFIG:-/etc/rancher/k3s/k3s.yaml} exec "$@" ;;
  # The lab's internet has an archive for each image, and no registry.
  "crictl pull "*) curl --silent --show-error --fail "https://$3" | ctr images import - ;;
  # Restores nothing. Like k3s, it looks for the snapshot from its own directory.
  "server --cluster-reset --cluster-reset-restore-path "*) cd /var/lib/rancher/k3s/server && exec ls "$4" ;;
  "server "* | "agent "*) exec node --no-warnings /opt/k3s/checkout/test/lab/debian/k3s/service.ts "$@" ;;
  *)
    echo "k3s: the lab's stand-in does not know: $*" >&2
    exit 1
    ;;
esac
