#!/usr/bin/env bash
# Makes the disk of the machine in which tests run on KVM (run.sh), once, and prints the folder it is in.
#
#   usage: disk.sh            the last two lines on standard output are the folder, with root.ext4 and
#                             KERNEL/{vmlinuz,initrd.img}, and a file system of this checkout's node_modules
#
# The system is that of the second QEMU (test/lab/debian-qemu.sh), Debian 13, with the programs the lab needs and three kernels:
#   trixie       Debian 13's newest, from its security archive
#   backports    Debian 12's newest from its backports, 6.12.95, whose PAGEMAP_SCAN passes over memory that has no page table
#   bookworm     Debian 12's own, 6.1, which has no PAGEMAP_SCAN
# The disks are named by the hash of what they are made from, kept in $TWINRUN_CACHE/kvm, else ~/.cache/twinrun/kvm (1 GB), and
# replace older ones. Needs root and a Debian mirror; takes a minute or two.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
shared=${TWINRUN_CACHE:-${HOME:-/root}/.cache/twinrun}
cache=$shared/kvm
base=$shared/qemu10/root
checkout=$(cd "$here/../../.." && pwd)
packages=(busybox-static iproute2 iputils-ping kmod libatomic1 nftables openssl procps psmisc socat strace swtpm)

say() { echo "kvm: $*" >&2; }

hash_recipe() {
  cat "$here/disk.sh" "$here/init.sh" "$here/../../lab/debian-qemu.sh" | sha256sum | cut -c1-16
}

# The suite's archive at the mirror that the system below is from.
list_sources() {
  local mirror
  mirror=$(awk '$1 == "deb" { print $2; exit }' "$base/etc/apt/sources.list")
  echo "deb $(sed -E 's,/debian(/|$),/debian-security\1,' <<<"$mirror") trixie-security main"
  echo "deb $mirror bookworm-backports main"
  echo "deb $mirror bookworm main"
}

in_root() { DEBIAN_FRONTEND=noninteractive chroot "$building/system" "$@"; }

# Unpacked, not installed: that would want an initramfs of its own, which takes minutes and boots slower.
add_kernel() {
  local name=$1 suite=$2 unpacked=$building/kernel package version
  package=$(in_root apt-cache show "linux-image-cloud-amd64/$suite" | awk '$1 == "Depends:" { print $2; exit }')
  say "  $package"
  in_root sh -c "cd /tmp && apt-get -q download '$package'"
  dpkg-deb --extract "$building"/system/tmp/linux-image-*.deb "$unpacked"
  version=${package#linux-image-}
  mkdir -p "$building/system/usr/lib/modules" "$building/$name"
  mv "$(find "$unpacked" -path "*/lib/modules/$version" -prune)" "$building/system/usr/lib/modules/"
  find "$building/system/usr/lib/modules/$version" -name '*.xz' -exec xz -d {} +
  in_root depmod "$version"
  cp "$unpacked/boot/vmlinuz-$version" "$building/$name/vmlinuz"
  make_initrd "$version" >"$building/$name/initrd.img"
  rm -rf "$unpacked" "$building"/system/tmp/*
}

# Only what it takes to find the disk.
make_initrd() {
  local version=$1 tree=$building/initrd
  mkdir -p "$tree"/{bin,dev,root}
  cp "$building/system/usr/bin/busybox" "$tree/bin/"
  find "$building/system/usr/lib/modules/$version" -name 'virtio*.ko' -exec cp {} "$tree/" \;
  cat >"$tree/init" <<'INIT'
#!/bin/busybox sh
/bin/busybox mount -t devtmpfs dev /dev
for module in _ring "" _pci_legacy_dev _pci_modern_dev _pci _blk; do
  [ ! -e /virtio$module.ko ] || /bin/busybox insmod /virtio$module.ko
done
while [ ! -e /dev/vda ]; do /bin/busybox sleep 0.1; done
/bin/busybox mount -t ext4 -o ro,noatime /dev/vda /root
/bin/busybox umount /dev
exec /bin/busybox switch_root /root /usr/sbin/twinrun-init
INIT
  chmod 755 "$tree/init"
  (cd "$tree" && find . | cpio --quiet -o -H newc)
  rm -rf "$tree"
}

build() {
  cp -a "$base" "$building/system"
  list_sources >"$building/system/etc/apt/sources.list.d/kvm.list"
  in_root apt-get -q update
  in_root apt-get -q -y --no-install-recommends install "${packages[@]}"
  chmod 1777 "$building/system/tmp"
  add_kernel trixie trixie-security
  add_kernel backports bookworm-backports
  add_kernel bookworm bookworm
  install -m 755 "$here/init.sh" "$building/system/usr/sbin/twinrun-init"
  mkdir -p "$building/system/project/twinrun" "$building/system/results"
  echo "127.0.0.1 localhost outer" >"$building/system/etc/hosts"
  rm -rf "$building"/system/{usr/share/{doc,man,locale},var/cache/apt,var/lib/apt/lists}
  mke2fs -q -t ext4 -O ^has_journal -E lazy_itable_init=1 -d "$building/system" "$building/root.ext4" 5G
  rm -rf "$building/system"
}

mkdir -p "$cache"
disk=$cache/system-$(hash_recipe)
exec 9>"$cache/lock"
if ! flock --nonblock 9; then
  say "another run is at it, waiting"
  flock 9
fi
# Each as another name first: a run that was cut off leaves nothing that looks ready.
if [ ! -e "$disk" ]; then
  [ "$(id -u)" = 0 ] || { say "needs root: run it once as root with TWINRUN_CACHE set to your cache"; exit 1; }
  [ -d "$base" ] || { say "there is no $base: run config/tools/setup.sh qemu10 first"; exit 1; }
  building=$cache/building
  rm -rf "$building"
  mkdir "$building"
  say "building the disk of the machine with KVM (once, two minutes; kept in $disk)"
  exec 8>&2
  say() { echo "kvm: $*" >&8; }
  # In a shell of its own: where somebody asks for its status, bash takes no notice of a command in it that fails.
  (build) >"$cache/setup.log" 2>&1 &
  wait $! || { tail -5 "$cache/setup.log" >&2; say "that failed, see $cache/setup.log"; exit 1; }
  rm -rf "$cache"/system-*
  mv "$building" "$disk"
fi
modules=$cache/modules-$(sha256sum <"$checkout/package-lock.json" | cut -c1-16).ext4
if [ ! -e "$modules" ]; then
  rm -f "$cache"/modules-*
  mke2fs -q -t ext4 -O ^has_journal -E lazy_itable_init=1 -d "$checkout/node_modules" "$modules.new" 1G >/dev/null
  mv "$modules.new" "$modules"
fi
echo "$disk"
echo "$modules"
