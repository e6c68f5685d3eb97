#!/bin/busybox sh
# PID 1: loads the drivers, reports the firmware state on the serial line, and continues as the busybox guest.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
while read -r module; do insmod "/modules/$module.ko"; done </modules/all
mount -t efivarfs none /efi
until disk=$(ls /dev/[sv]da 2>/dev/null); do usleep 50000; done
disk=$(echo "$disk" | head -n 1)
# The services write to /dev/vda. If the guest has booted from that disk, they get its second partition.
if dd if="$disk" bs=512 skip=1 count=1 2>/dev/null | tr -d '\0' | grep ^twinrun >/arguments || [ -e "${disk}2" ]; then
  disk=${disk}2
  until [ -e "$disk" ]; do usleep 50000; done
fi
[ "$disk" = /dev/vda ] || ln -sf "$disk" /dev/vda
query() { echo "$1" | serve-acts.sh; }
echo "twinrun: secure boot $(query secure-boot), unsealed $(query unseal), variable $(query variable)" >/dev/console
exec sh /services
