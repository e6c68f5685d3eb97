#!/usr/bin/env bash
# Builds the root file system of the lab's Debian hosts: Debian 13 with systemd, logind, ifupdown and QEMU.
#
# usage: recipe.sh OUT      OUT is an empty directory, which gets the directory `root`. Needs root.
#
# The hosts reach no mirror, so apt has a repository on their disk, with the packages that a test may install.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
out=$(cd "$1" && pwd)
root=$out/root

if [ "${TWINRUN_IN_NAMESPACE:-}" != yes ]; then
  TWINRUN_IN_NAMESPACE=yes exec unshare --mount --pid --fork --kill-child --mount-proc bash "$0" "$out"
fi

installed=(systemd-sysv dbus ifupdown iproute2 nftables iptables ipset procps iputils-ping ca-certificates qemu-system-x86 qemu-utils)
offered=(curl bridge-utils systemd-timesyncd chrony)
mirror=$("$here/../../debian-mirror.sh")

run_logged() {
  "$@" >>"$out/build.log" 2>&1 || {
    tail -n 20 "$out/build.log" >&2
    exit 1
  }
}

run_apt() {
  DEBIAN_FRONTEND=noninteractive run_logged chroot "$root" apt-get --quiet --yes "$@"
}

echo "  debootstrap trixie from $mirror"
run_logged debootstrap --variant=minbase trixie "$root" "$mirror"

echo "  systemd and QEMU"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/lab"
echo 'APT::Install-Recommends "false";' >"$root/etc/apt/apt.conf.d/90lab"
cp /etc/hosts "$root/etc/hosts"
grep -rhis '^ *acquire::.*proxy' /etc/apt/apt.conf /etc/apt/apt.conf.d >"$root/etc/apt/apt.conf.d/90proxy" || true
run_apt update
run_apt install "${installed[@]}"
run_apt clean

echo "  repository"
for package in "${offered[@]}"; do
  run_apt --download-only install "$package"
done
mkdir "$root/srv/debian"
cd "$root/srv/debian"
for archive in "$root"/var/cache/apt/archives/*.deb; do
  file=${archive##*/}
  file=${file//%/-}
  mv "$archive" "$file"
  dpkg-deb --field "$file"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat --format %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
done >Packages
echo 'deb [trusted=yes] file:/srv/debian ./' >"$root/etc/apt/sources.list"
rm -rf "$root"/var/lib/apt/lists/* "$root"/usr/share/{doc,locale,info}/* "$root"/{usr/sbin/policy-rc.d,etc/apt/apt.conf.d/90proxy}

# Each host gets its own ID at its first boot.
: >"$root/etc/machine-id"
rm -f "$root/var/lib/dbus/machine-id"
: >"$root/etc/resolv.conf"
# These act on the kernel, which belongs to the machine, or need a terminal.
for unit in systemd-{sysctl,modules-load,binfmt,pstore,random-seed}.service proc-sys-fs-binfmt_misc.{mount,automount} \
  sys-kernel-{config,debug,tracing}.mount sys-fs-fuse-connections.mount dev-hugepages.mount modprobe@.service \
  systemd-journald-audit.socket {console-getty,getty@,getty-static,e2scrub_reap}.service \
  {apt-daily,apt-daily-upgrade,e2scrub_all,fstrim}.timer; do
  ln -sf /dev/null "$root/etc/systemd/system/$unit"
done
rm "$out/build.log"
