#!/usr/bin/env bash
# Builds the images of config/image/Containerfile as users do, but without a daemon and without a registry: buildah builds them, on a
# Debian that debootstrap makes. The first run takes two minutes; what did not change since is kept in $TWINRUN_CACHE/kubernetes.
#
# usage: containerfile.sh DIRECTORY TARGET=NAME...     leaves DIRECTORY/TARGET.tar, a docker-archive with the image NAME
#        containerfile.sh DIRECTORY --base NAME        pushes that Debian to a registry on loopback, and leaves
#                                                      DIRECTORY/storage.conf, with which buildah uses the same cache
set -euo pipefail
out=$(cd "$1" && pwd)
shift
cd "$(dirname "$0")/../../.."
storage=${TWINRUN_CACHE:-${HOME:-/root}/.cache/twinrun}/kubernetes/buildah
base=localhost/debian:trixie

# In its own mount namespace, so that an interrupted build leaves no mounts.
run_buildah() {
  unshare --mount buildah --root "$storage" --runroot "$storage/run" --storage-driver overlay "$@"
}

# What this machine needs to reach package registries, it also needs while it builds: names of hosts, a proxy, a certificate.
adopt_network() {
  cp /etc/hosts /etc/resolv.conf "$root/etc/"
  grep -rhi '^ *acquire::.*proxy' /etc/apt/apt.conf /etc/apt/apt.conf.d 2>/dev/null >"$root/etc/apt/apt.conf.d/90proxy" || true
  if [ "${NODE_EXTRA_CA_CERTS:-}" != "" ]; then
    install -D --mode=644 "$NODE_EXTRA_CA_CERTS" "$root/etc/ssl/machine.crt"
    settings+=(--env NODE_EXTRA_CA_CERTS=/etc/ssl/machine.crt)
  fi
}

make_base() {
  local root container settings=(--env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin)
  root=$(mktemp -d "$storage/debian-XXXXXX")
  debootstrap --variant=minbase trixie "$root" "$(sh test/lab/debian-mirror.sh)"
  adopt_network
  container=$(run_buildah from scratch)
  run_buildah add --quiet "$container" "$root" /
  run_buildah config "${settings[@]}" "$container"
  run_buildah commit --quiet --rm "$container" "$base"
  rm -rf "$root"
}

mkdir -p "$storage"
run_buildah inspect --type image "$base" >/dev/null 2>&1 || make_base
if [ "$1" = --base ]; then
  printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "%s/run"\n' "$storage" "$storage" >"$out/storage.conf"
  # Otherwise buildah leaves a bind mount on its storage directory.
  printf '[storage.options.overlay]\nskip_mount_home = "true"\n' >>"$out/storage.conf"
  run_buildah push --tls-verify=false "$base" "docker://$2"
  exit
fi
for image in "$@"; do
  target=${image%%=*}
  name=${image#*=}
  run_buildah build --isolation chroot --network host --layers --file config/image/Containerfile --build-arg "DEBIAN=$base" \
    --target "$target" --tag "$name" .
  rm -f "$out/$target.tar"
  run_buildah push "$name" "docker-archive:$out/$target.tar:$name"
done
