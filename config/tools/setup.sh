#!/usr/bin/env bash
# Installs and builds the dependencies of a make target. If they are up to date, it takes about a second.
#
# usage: setup.sh NEED...      in any order. A need is a group of list_members below, a Debian package of `requirements`, or a step:
#   modules        node_modules from package-lock.json, with Node 26 (node_modules/.bin/node)
#   shim           the preload shim, build/twinrun-shim.so
#   pages          the web console, build/console
#   busybox_guest  the small guest image
#   debian_guest   the guest image with PostgreSQL and Redis
#   windows_guest  the Linux guest image for the machine that Windows gets: Secure Boot and a TPM
#   debian_host    the root file system of the lab's hosts with systemd
#   qemu10         a newer QEMU in addition to the host's, for the tests that run against both
#   qemu11         Debian's newest QEMU, from backports, for the contract tests
#   ovn            OVN and Open vSwitch of Debian 13, unpacked and not installed
#   etcd           etcd and etcdctl in the chart's version (test/lab/kubernetes/program-sources.ts, as the next six)
#   helm           the bundle's Helm
#   helm4          Helm 4 in addition, for the shard gitops
#   kubernetes     Kubernetes and kubectl; TWINRUN_KUBERNETES=oldest or k3s selects another release
#   oldest_api     the oldest supported Kubernetes
#   k3s_kubernetes the Kubernetes of the k3s that new servers get
#   node_programs  containerd, runc, the CNI plugins, kube-router and CoreDNS
#   actionlint     the linter for GitHub workflows; requires micromamba
#   stryker        the mutation tester, from config/tools/stryker/package-lock.json
#   kvm            the disk of an emulated host that provides KVM, built from qemu10
#   seaweedfs      an S3 server with Object Lock, for the tests of a vault's copies; requires micromamba
#   minio          a second S3 server and its client, for the shard s3; requires micromamba
#   glibc          glibc 2.34 as in KubeVirt's launcher image, to test the shim with; requires micromamba
#   launcher       the root file system of the lab's virt-launcher: Debian 13 with libvirt and QEMU 10
#   older_launcher the same from Debian 12, with QEMU 7.2, for the tests of a KubeVirt upgrade
#
# Slow steps are cached in ${TWINRUN_CACHE:-~/.cache/twinrun}, which all clones share. Installing packages requires root and apt.
# `modules` must also work on macOS: bash 3.2, no GNU tools.
set -euo pipefail
cd "$(dirname "$0")/../.."

cache=${TWINRUN_CACHE:-${HOME:-/root}/.cache/twinrun}
logs=$cache/logs
node=node_modules/.bin/node
modules_stamp=node_modules/.twinrun-lock-hash

# Without a GCC, the one that will be installed counts. That of Debian 12 does not know C23.
has_c23_gcc() {
  if command -v gcc >/dev/null; then
    gcc -std=gnu23 -E -x c /dev/null >/dev/null 2>&1
  else
    [[ $(cat /etc/debian_version 2>/dev/null) != 12.* ]]
  fi
}

# Prints the members of a group, or the dependencies of a step. The for-* groups are Makefile targets.
list_members() {
  case $1 in
    for-lint) echo modules shellcheck actionlint clang-format-19 gcc libc6-dev ;;
    for-system) echo host-tools etcd lua5.4 postgresql-contrib mariadb-server-core mariadb-client-core swtpm systemd ;;
    for-hosts) echo host-tools busybox_guest ;;
    for-api) echo modules git openssl iproute2 etcd kubernetes helm ;;
    for-oldest-api) echo for-api oldest_api ;;
    for-helm4) echo for-api helm4 ;;
    for-lab) echo for-hosts for-api iptables ipset npm curl syslinux mtools pages node_programs launcher ;;
    # The image scripts of earlier releases copy Debian's etcd.
    for-upgrades) echo for-lab etcd-server etcd-client ;;
    for-debian-guest) echo for-hosts postgresql-client postgresql-contrib debian_guest ;;
    for-windows) echo for-hosts swtpm strace xorriso windows_guest ;;
    for-debian-hosts) echo for-lab iputils-ping debian_host k3s_kubernetes ;;
    for-qemu10) echo qemu10 ;;
    for-qemu11) echo qemu11 ;;
    for-ovn) echo for-hosts for-api ovn ;;
    for-contract) echo for-hosts for-api libvirt swtpm libcap2-bin strace qemu10 qemu11 glibc launcher ;;
    for-browser) echo pages chromium openssl qemu-utils ;;
    for-prometheus) echo modules openssl prometheus prometheus-alertmanager ;;
    for-s3) echo host-tools seaweedfs ;;
    for-minio) echo host-tools minio ;;
    for-kvm) echo for-windows kvm ;;
    for-release) echo modules shim git npm buildah crun helm ;;
    for-images) echo for-release bootstrap docker-registry ;;
    for-demo) echo for-lab for-debian-guest ;;
    for-bench) echo for-upgrades for-demo for-windows for-qemu10 for-browser for-prometheus strace redis-server iputils-ping ;;
    for-kubevirt-upgrade) echo older_launcher ;;
    for-all) echo for-{kubevirt-upgrade,ovn,bench,lint,system,contract,s3,minio,oldest-api,debian-hosts} helm4 ;;
    host-tools) echo modules shim git iproute2 nftables procps util-linux mount e2fsprogs openssl qemu-system-x86 qemu-utils ovmf ;;
    libvirt) echo libvirt-clients libvirt-daemon-driver-qemu libxml2-utils ;;
    bootstrap) echo debootstrap debian-archive-keyring ca-certificates xz-utils ;;
    modules)
      has_modules || echo npm nodejs
      [ "$(uname)" != Linux ] || echo libatomic1
      ;;
    shim)
      echo gcc libc6-dev
      has_c23_gcc || echo clang-19
      ;;
    pages) echo modules ;;
    stryker) echo modules npm ;;
    busybox_guest) echo modules debian-archive-keyring cpio xz-utils ;;
    windows_guest) echo modules debian-archive-keyring cpio xz-utils openssl binutils sbsigntool mtools fdisk swtpm-tools ;;
    debian_guest | debian_host | launcher | older_launcher) echo modules bootstrap ;;
    qemu10 | qemu11 | ovn) echo bootstrap ;;
    kvm) echo modules qemu10 cpio e2fsprogs ;;
    etcd | helm | helm4 | kubernetes | oldest_api | k3s_kubernetes | node_programs) echo modules ca-certificates ;;
    actionlint | seaweedfs | minio | glibc) echo ca-certificates ;;
    *) [[ "${requirements[*]} " == *" $1 "* ]] || fail "unknown need $1: see the usage in $0" ;;
  esac
}

# Required paths or commands, each with its Debian package. Any one of the alternatives is sufficient.
requirements=(
  "/etc/ssl/certs/ca-certificates.crt ca-certificates"
  "npm npm"
  "node nodejs"
  "/usr/lib/*/libatomic.so.1|/usr/lib*/libatomic.so.1 libatomic1"
  "gcc gcc"
  "/usr/include/stdio.h libc6-dev"
  "git git"
  "strace strace"
  "curl curl"
  "sysctl procps"
  "losetup mount"
  "ip iproute2"
  "nft nftables"
  "iptables iptables"
  "ipset ipset"
  "openssl openssl"
  "shellcheck shellcheck"
  "clang-19 clang-19"
  "clang-format-19 clang-format-19"
  "qemu-system-x86_64 qemu-system-x86"
  "qemu-img qemu-utils"
  "/usr/share/OVMF/OVMF_CODE.fd|/usr/share/OVMF/OVMF_CODE_4M.fd ovmf"
  "swtpm swtpm"
  "swtpm_setup swtpm-tools"
  "sbsign sbsigntool"
  "objcopy binutils"
  "sfdisk fdisk"
  "xorriso xorriso"
  "go golang-go"
  "/usr/bin/etcd etcd-server"
  "/usr/bin/etcdctl etcd-client"
  "psql postgresql-client"
  "/usr/lib/postgresql/*/bin/pgbench|/usr/libexec/postgresql*/pgbench postgresql-contrib"
  "redis-server redis-server"
  "ping iputils-ping"
  "/usr/sbin/mariadbd mariadb-server-core"
  "my_print_defaults mariadb-client-core"
  "debootstrap debootstrap"
  "/usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring"
  "cpio cpio"
  "xz xz-utils"
  "mke2fs e2fsprogs"
  "syslinux syslinux"
  "mformat mtools"
  "unshare util-linux"
  "systemd-analyze systemd"
  "setcap libcap2-bin"
  "virsh libvirt-clients"
  "/usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so libvirt-daemon-driver-qemu"
  "xmllint libxml2-utils"
  "lua5.1|lua5.3|lua5.4|lua|luajit lua5.4"
  "promtool prometheus"
  "prometheus-alertmanager prometheus-alertmanager"
  "chromium chromium"
  "buildah buildah"
  "crun|runc crun"
  "docker-registry docker-registry"
)

report() { echo "setup: $*"; }
fail() {
  report "$*" >&2
  exit 1
}

# Shows progress: one updating line on a terminal, otherwise one line every ten seconds.
show_progress() {
  local line said=$SECONDS
  while IFS= read -r line; do
    if [ "$line" = "" ]; then
      continue
    elif [ -t 1 ]; then
      printf '\r\033[K  %.100s' "$line"
    elif ((SECONDS - said >= 10)); then
      said=$SECONDS
      printf '  %.100s\n' "$line"
    fi
  done
  if [ -t 1 ]; then
    printf '\r\033[K'
  fi
}

# Runs a command, logs its output and shows progress. On failure, prints the path of the log.
run_logged() {
  local log=$logs/$1.log
  shift
  if ! { "$@" </dev/null 2>&1 | tee "$log" | show_progress; }; then
    tail -n 15 "$log" >&2
    fail "failed: $* (full output: $log)"
  fi
}

needs=" "
is_needed() { [[ $needs == *" $1 "* ]]; }

add_needs() {
  local need members
  for need in "$@"; do
    if ! is_needed "$need"; then
      needs="$needs$need "
      members=$(list_members "$need")
      # shellcheck disable=SC2086 # A list of words.
      [ "$members" = "" ] || add_needs $members
    fi
  done
}

has_requirement() {
  local candidates candidate
  IFS='|' read -r -a candidates <<<"$1"
  for candidate in "${candidates[@]}"; do
    case $candidate in
      /*) compgen -G "$candidate" >/dev/null && return 0 ;;
      *) PATH=$PATH:/usr/sbin:/sbin command -v "$candidate" >/dev/null && return 0 ;;
    esac
  done
  return 1
}

# Prints one package name per line. Names contain no spaces, so callers can rely on word splitting.
list_missing_packages() {
  local requirement
  for requirement in "${requirements[@]}"; do
    if is_needed "${requirement##* }" && ! has_requirement "${requirement% *}"; then
      echo "${requirement##* }"
    fi
  done
}

# Prevents apt from starting services, such as etcd, on this host.
install_packages() {
  local policy=/usr/sbin/policy-rc.d
  if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
    trap 'rm -f /usr/sbin/policy-rc.d' EXIT
  fi
  export DEBIAN_FRONTEND=noninteractive
  run_logged apt-update apt-get -q update
  run_logged apt-install apt-get -q -y --no-install-recommends -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 install "$@"
  if [ "$(trap -p EXIT)" != "" ]; then
    rm -f "$policy"
    trap - EXIT
  fi
}

# shellcheck disable=SC2086
setup_packages() {
  local missing
  missing=$(list_missing_packages)
  if [ "$missing" = "" ]; then
    return
  fi
  if ! command -v apt-get >/dev/null; then
    fail "apt-get not found. Install the equivalents of these Debian packages, then run make again:" $missing
  fi
  if [ "$(id -u)" != 0 ]; then
    fail "packages are missing. Run as root: apt-get install" $missing
  fi
  report "installing Debian packages:" $missing
  install_packages $missing
  missing=$(list_missing_packages)
  [ "$missing" = "" ] || fail "still missing after apt-get install:" $missing
}

# install_s3_server NAME PROGRAM PACKAGE...: neither server is in Debian or npm. Without it, the tests that need it are skipped.
install_s3_server() {
  local place=$cache/$1
  if [ -x "$place/bin/$2" ]; then
    return
  fi
  if ! command -v micromamba >/dev/null; then
    report "cannot install $1 without micromamba: tests with this S3 server are skipped"
    return
  fi
  report "installing $1"
  rm -rf "$place.new" "$place.packages"
  if (run_logged "$1" micromamba create --yes --quiet --root-prefix "$place.packages" --prefix "$place.new" \
    --override-channels --channel conda-forge "${@:3}"); then
    rm -rf "$place"
    mv "$place.new" "$place"
  else
    report "$1 was not installed: tests with this S3 server are skipped"
  fi
  rm -rf "$place.packages"
}

setup_seaweedfs() { install_s3_server seaweedfs weed seaweedfs=4.18; }
setup_minio() { install_s3_server minio mc minio-server=2025.01.20.14.49.07 minio-client=2025.08.13.08.35.41; }

# With conda-forge's libgcc, because Debian's needs glibc 2.35.
setup_glibc() {
  local place=$cache/glibc-2.34
  if [ -d "$place" ]; then
    return
  fi
  if ! command -v micromamba >/dev/null; then
    report "cannot install glibc 2.34 without micromamba: the failover test with that glibc is skipped"
    return
  fi
  report "installing glibc 2.34"
  rm -rf "$place.new"
  if (run_logged glibc micromamba create --yes --quiet --root-prefix "$place.new/packages" --prefix "$place.new/all" \
    --override-channels --channel conda-forge sysroot_linux-64=2.34 libgcc); then
    mkdir "$place.new/lib"
    cp "$place.new"/all/x86_64-conda-linux-gnu/sysroot/lib64/*.so.* "$place.new/all/lib/libgcc_s.so.1" "$place.new/lib"
    mv "$place.new/lib" "$place"
  else
    report "glibc 2.34 was not installed: the failover test with that glibc is skipped"
  fi
  rm -rf "$place.new"
}

hash_file() {
  if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$1" | cut -d' ' -f1
}

hash_modules() { hash_file package-lock.json; }

# Install scripts are unnecessary, because native code comes prebuilt. --loglevel=error hides the warning of an older npm that
# the packages require Node 26, which is installed with them.
install_locked() {
  run_logged "$1" npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel=error
}

has_modules() {
  [ -x "$node" ] && [ "$(cat "$modules_stamp" 2>/dev/null)" = "$(hash_modules)" ]
}

setup_modules() {
  if has_modules; then
    return
  fi
  report "installing node_modules from package-lock.json (npm ci)"
  install_locked npm-ci
  # npm 9 (Debian 12) unpacks the package with Node 26 but makes no link to it.
  if [ ! -e "$node" ] && compgen -G "node_modules/node-linux-*/bin/node" >/dev/null; then
    (cd node_modules/.bin && ln -s ../node-linux-*/bin/node node)
  fi
  # package.json has Node only for Linux.
  [ -e "$node" ] || ln -sf "$(node -p process.execPath)" "$node"
  case $("$node" --version) in
    v26.1[5-9].* | v26.[2-9][0-9].*) ;;
    *) fail "Node is $("$node" --version): put Node 26 (26.15 or later) on the PATH, then run make again" ;;
  esac
  hash_modules >"$modules_stamp"
}

# build/stryker links to the installation, which checkouts with the same lock file share.
setup_stryker() {
  local place
  place=$cache/stryker-$(hash_file config/tools/stryker/package-lock.json | cut -c1-16)
  if [ ! -d "$place" ]; then
    report "installing Stryker"
    mkdir -p "$place.new"
    cp config/tools/stryker/package*.json "$place.new"
    (cd "$place.new" && install_locked stryker)
    mv "$place.new" "$place"
  fi
  mkdir -p build
  ln -sfn "$place" build/stryker
}

setup_shim() {
  local hash
  hash=$(cat src/platform/memory/shim/* | sha256sum | cut -d' ' -f1)
  if [ "$(cat build/twinrun-shim.hash 2>/dev/null)" = "$hash" ] && [ -e build/twinrun-shim.so ]; then
    return
  fi
  report "compiling build/twinrun-shim.so"
  sh src/platform/memory/shim/build.sh
  echo "$hash" >build/twinrun-shim.hash
}

setup_pages() {
  local hash
  hash=$(find src config/tools/vite.mjs package-lock.json -type f -print0 | sort -z |
    xargs -0 cat | sha256sum | cut -d' ' -f1)
  if [ "$(cat build/console.hash 2>/dev/null)" = "$hash" ] && [ -e build/console/index.html ]; then
    return
  fi
  report "building the web console, build/console"
  "$node" node_modules/vite/bin/vite.js build --config config/tools/vite.mjs
  echo "$hash" >build/console.hash
}

# Forwards the builder's progress, but not the image paths that it prints last.
build_guest() {
  local line
  "$node" test/lab/images.ts "$1" | while IFS= read -r line; do
    case $line in
      busybox:* | debian:* | windows:* | host:*) ;;
      *) report "$line" ;;
    esac
  done
}

setup_busybox_guest() { build_guest busybox; }
setup_debian_guest() { build_guest debian; }
setup_debian_host() { build_guest host; }
setup_windows_guest() { build_guest windows; }

setup_qemu10() { install_qemu 10; }
setup_qemu11() { install_qemu 11; }

install_qemu() {
  local line
  bash test/lab/debian-qemu.sh "$1" 2>&1 >/dev/null | while IFS= read -r line; do
    case $line in
      *": ready: "*) ;;
      *) report "$line" ;;
    esac
  done
}

setup_ovn() { bash test/lab/ovn.sh; }

setup_kvm() {
  bash test/kvm/machine/disk.sh 2>&1 >/dev/null | while IFS= read -r line; do
    report "$line"
  done
}

install_programs() { "$node" test/lab/kubernetes/install-programs.ts "$@" >/dev/null; }

setup_etcd() { install_programs etcd; }
setup_helm() { install_programs helm; }
setup_helm4() { install_programs helm4; }
setup_kubernetes() { install_programs kubernetes; }
setup_oldest_api() { TWINRUN_KUBERNETES=oldest install_programs kubernetes; }
setup_k3s_kubernetes() { TWINRUN_KUBERNETES=k3s install_programs kubernetes; }
setup_node_programs() { install_programs debian containerd cni kube-router coredns; }

setup_actionlint() {
  local place=$cache/actionlint
  if command -v actionlint >/dev/null || [ -x "$place/bin/actionlint" ] || ! command -v micromamba >/dev/null; then
    return
  fi
  report "installing actionlint"
  rm -rf "$place" "$place.packages"
  run_logged actionlint micromamba create --yes --quiet --root-prefix "$place.packages" --prefix "$place" \
    --override-channels --channel conda-forge actionlint=1.7
  rm -rf "$place.packages"
}

build_launcher() {
  local line
  "$node" test/lab/kubernetes/kubevirt/launcher-image.ts "$1" | while IFS= read -r line; do
    report "$line"
  done
}

setup_launcher() { build_launcher base; }
setup_older_launcher() { build_launcher older-base; }

# Serializes concurrent runs, which would both write node_modules. Slow steps have their own locks. macOS has no flock.
take_turns() {
  mkdir -p "$logs"
  exec 9>"$cache/$1.lock"
  if command -v flock >/dev/null && ! flock --nonblock 9; then
    report "another setup is running, waiting for it"
    flock 9
  fi
  "$@"
  exec 9>&-
}

run_step() {
  case $1 in
    packages | actionlint | stryker | seaweedfs | minio | glibc | modules | shim | pages) take_turns "setup_$1" ;;
    *) "setup_$1" ;;
  esac
}

# Runs steps in parallel to overlap their I/O. Each gets a process group, so that it can be killed when this script exits.
run_in_parallel() {
  local step group failed=
  set -m
  for step in "$@"; do
    if is_needed "$step"; then
      run_step "$step" </dev/null &
      groups="$groups $!"
    fi
  done
  set +m
  for group in $groups; do
    wait "$group" || failed=yes
  done
  groups=
  [ "$failed" = "" ]
}

groups=
end_groups() {
  local group
  for group in $groups; do
    kill -- "-$group" 2>/dev/null || true
  done
}
trap 'end_groups; exit 130' INT TERM HUP

add_needs "$@"
if [ "$(list_missing_packages)" != "" ]; then
  run_step packages
fi
if is_needed modules && ! has_modules; then
  run_step modules
fi
run_in_parallel launcher debian_guest qemu10 qemu11 kubernetes etcd helm node_programs oldest_api busybox_guest \
  seaweedfs minio glibc pages shim
run_in_parallel older_launcher debian_host k3s_kubernetes kvm ovn windows_guest helm4 actionlint stryker
