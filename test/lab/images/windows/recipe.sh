#!/usr/bin/env bash
# Builds the Linux guest for the machine that KubeVirt gives Windows: the busybox guest's services on Debian's full kernel (SATA,
# e1000e, TPM), on a disk that boots with Secure Boot. It is signed with OVMF's public test key.
#
# usage: recipe.sh OUT      OUT is an empty directory.
# Leaves root.raw, code.fd, variables.fd, tpm2-00.permall, vmlinuz, initrd.img and manifest.txt.
#
# root.raw has an MBR, the guest's arguments as text in sector 1, an EFI system partition up to 32 MiB, and 128 MiB for the services.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
out=$(cd "$1" && pwd)
mirror=$("$here/../../debian-mirror.sh")
work="$out/work"

mkdir -p "$work"/apt/{state/lists/partial,cache/archives/partial,etc} "$work"/{debs,files}
cd "$work"
mkdir -p root/{bin,dev,efi,proc,sys,modules}
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg arch=amd64] $mirror bookworm main" >apt/etc/sources.list
private=(-o "Dir::State=$work/apt/state" -o Dir::State::status=/dev/null -o "Dir::Cache=$work/apt/cache"
  -o "Dir::Etc::sourcelist=$work/apt/etc/sources.list" -o Dir::Etc::sourceparts=/dev/null
  -o APT::Architecture=amd64 -o APT::Sandbox::User=root -o Acquire::Languages=none)

echo "  packages from $mirror"
apt-get -qq "${private[@]}" update
kernel=$(apt-cache "${private[@]}" depends linux-image-amd64 | sed -n 's/.*Depends: //p' | head -n 1)
(cd debs && apt-get -qq "${private[@]}" download "$kernel" busybox-static ovmf systemd-boot-efi)
for package in debs/*.deb; do
  dpkg-deb --show --showformat '${Package} ${Version}\n' "$package"
  dpkg-deb --extract "$package" files
done >"$out/manifest.txt"
cp files/usr/share/OVMF/OVMF_CODE_4M.secboot.fd "$out/code.fd"
cp files/usr/share/OVMF/OVMF_VARS_4M.snakeoil.fd "$out/variables.fd"
# A new TPM with one PCR bank, as libvirt creates it. Hashing for swtpm's default of four takes a third of an emulated boot.
swtpm_setup --tpm2 --tpmstate "$work" --pcr-banks sha256 >tpm.log
cp tpm2-00.permall "$out/"

echo "  initramfs"
add_module() { # Lists a module after its dependencies.
  local file dependency
  [ ! -e "root/modules/$1.ko" ] || return 0
  file=$(find files/lib/modules -name "${1//[-_]/[-_]}.ko" -print -quit)
  cp "$file" "root/modules/$1.ko"
  for dependency in $(tr '\0' '\n' <"$file" | sed -n 's/^depends=//p' | tr , ' '); do
    add_module "$dependency"
  done
  echo "$1" >>root/modules/all
}
for module in crct10dif_generic crc64_rocksoft_generic ahci sd_mod e1000e virtio_pci virtio_net virtio_blk virtio_console \
  virtio_scsi sr_mod isofs efivarfs button evdev; do
  add_module "$module"
done
: >root/modules/order
install -m 0755 files/bin/busybox "$here"/../busybox/serve-*.sh root/bin/
install -m 0755 "$here/init.sh" root/init
cat "$here/firmware-acts.sh" >>root/bin/serve-acts.sh
sed -e '/^mount -t /d' -e 's|cat /proc/cmdline|& /arguments|' "$here/../busybox/init.sh" >root/services
(cd root && find . -print0 | LC_ALL=C sort -z | cpio --quiet --null --create --format=newc --reproducible --owner=0:0) \
  >"$out/initrd.img"

echo "  signed boot disk"
openssl rsa -in files/usr/share/ovmf/PkKek-1-snakeoil.key -passin pass:snakeoil -out test.key 2>/dev/null
sign() { sbsign --key test.key --cert files/usr/share/ovmf/PkKek-1-snakeoil.pem --output "$2" "$1" >>sign.log 2>&1; }
sign files/boot/vmlinuz-* "$out/vmlinuz"
printf %s "console=ttyS0 quiet panic=1 no_timer_check random.trust_cpu=on cryptomgr.notests no5lvl rdinit=/init" \
  " initcall_blacklist=init_kprobe_trace,slab_sysfs_init,init_encrypted,init_ima" >cmdline
objcopy --add-section .cmdline=cmdline --change-section-vma .cmdline=0x30000 \
  --add-section .linux="$out/vmlinuz" --change-section-vma .linux=0x100000 \
  --add-section .initrd="$out/initrd.img" --change-section-vma .initrd=0xb00000 \
  files/usr/lib/systemd/boot/efi/linuxx64.efi.stub unsigned.efi
sign unsigned.efi BOOTX64.EFI
truncate -s 31M system.fat
mformat -i system.fat ::
mmd -i system.fat ::EFI ::EFI/BOOT
mcopy -i system.fat BOOTX64.EFI ::EFI/BOOT
truncate -s 160M "$out/root.raw"
printf '%s\n' 1MiB,31MiB,ef 32MiB,,83 | PATH=$PATH:/usr/sbin sfdisk --quiet --no-tell-kernel "$out/root.raw"
dd if=system.fat of="$out/root.raw" bs=1M seek=1 conv=notrunc,sparse status=none
rm -rf "$work"
