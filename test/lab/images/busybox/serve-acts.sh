#!/bin/busybox sh
# What a guest does to itself when it is told to, a line a connection: it reboots, panics, leaves its watchdog alone, switches itself
# off; makes a file system on a disk, writes a file there and syncs it, or does not; draws on its display; fills memory and tells what
# is in it; changes so many MiB of memory over and over, until it is told to stop (storm: half of its memory at most); tells its
# devices. As a shop: opens it (serve-orders, on ports 7600 to 7607), names its ledger, lets it dawdle; and until it is told to rest,
# keeps so many loops busy, rewrites so many MiB of memory (24 at most) when it has nothing else to do, or writes a journal of
# about 5 MiB a second to the second half of its disk. It is also the control service of test/acceptance/guest.ts.

# An i6300esb, for which this kernel has no driver: two stages of a second each, after which it fires.
start_watchdog() {
  for device in /sys/bus/pci/devices/*; do
    [ "$(cat "$device/device")" = 0x25ab ] || continue
    echo 1 >"$device/enable"
    read -r base rest <"$device/resource"
    for timer in 0 4; do
      devmem $((base + 12)) 16 0x80 && devmem $((base + 12)) 16 0x86 && devmem $((base + timer)) 32 1000
    done
    printf '\002' | dd of="$device/config" bs=1 seek=104 conv=notrunc 2>/dev/null
  done
}

open_shop() {
  : >/tmp/ledger
  : >/tmp/dawdle
  for connection in 0 1 2 3 4 5 6 7; do
    while :; do
      nc -l -p $((7600 + connection)) -e /bin/serve-orders.sh $connection || usleep 100000
    done >/dev/null 2>&1 </dev/null &
  done
}

until_rest() { # until_rest COMMAND...: again and again, in the background
  touch /tmp/churning
  while [ -e /tmp/churning ]; do "$@"; done >/dev/null 2>&1 </dev/null &
}

make_noise() { [ -e /tmp/noise ] || dd if=/dev/urandom of=/tmp/noise bs=1M count=25 2>/dev/null; }

# Each turn shifts the noise, so that every page differs from what it was.
rewrite_memory() {
  turn=$((1 - ${turn:-0}))
  dd if=/tmp/noise of=/tmp/churned bs=64k skip=$turn count=$((16 * argument)) conv=notrunc
}

write_journal() {
  turn=$(((${turn:-0} + 1) % 32))
  dd if=/tmp/noise of=/dev/vda bs=128k seek=$((512 + 16 * turn)) count=16 oflag=direct conv=notrunc
  usleep 300000
}

# A freeze needs a file system, and the first disk has none. The size excludes a cloud-init disk.
mount_spare_disk() {
  for disk in $(ls /sys/block | grep '^vd[b-z]'); do
    [ -d /files ] || [ "$(cat "/sys/block/$disk/size")" -lt 65536 ] || mount_disk "$disk"
  done
  [ -d /files ]
}

mount_disk() { mke2fs "/dev/$1" >/dev/null 2>&1 && mkdir -p /files && mount "/dev/$1" /files; }

token_sector=262143 # The last one of 128 MiB.

read -r act argument || exit 0
case $act in
  reboot) reboot -f ;;
  panic) echo 1 >/proc/sys/kernel/sysrq && echo c >/proc/sysrq-trigger ;;
  poweroff) poweroff -f ;;
  hang) start_watchdog ;;
  mount) mount_disk "$argument" && echo done ;;
  write) echo "$argument" >/files/line && sync && cat /files/line ;;
  scribble) echo "$argument" >/files/draft && echo done ;; # In memory for a while.
  draw) printf '\033[?25l%s' "$argument" >/dev/tty1 && echo done ;; # Without a cursor, which blinks.
  remember) dd if=/dev/urandom of=/tmp/remembered bs=1M count=24 2>/dev/null && sha1sum /tmp/remembered ;;
  recall) sha1sum /tmp/remembered ;;
  churn)
    for name in one other; do dd if=/dev/urandom of=/tmp/$name bs=1M count="$argument" 2>/dev/null; done
    touch /tmp/churning
    while [ -e /tmp/churning ]; do
      for name in one other; do dd if=/tmp/$name of=/tmp/churned bs=1M conv=notrunc; done
    done >/dev/null 2>&1 </dev/null &
    echo done
    ;;
  storm)
    for name in one other; do dd if=/dev/urandom of=/tmp/$name bs=1M count=20 2>/dev/null; done
    touch /tmp/churning
    while [ -e /tmp/churning ]; do
      for name in one other; do
        at=0
        while [ "$at" -lt "$argument" ]; do
          dd if=/tmp/$name of=/tmp/churned bs=1M seek="$at" conv=notrunc
          at=$((at + 20))
        done
      done
    done >/dev/null 2>&1 </dev/null &
    echo done
    ;;
  shop) open_shop && echo done ;;
  ledger | dawdle) if [ -n "$argument" ]; then echo "$argument"; fi >"/tmp/$act" && echo done ;; # Without an argument: no more.
  loops) for loop in $(seq "$argument"); do until_rest true; done && echo done ;;
  noise) make_noise && echo done ;; # Takes seconds, which the next two acts then do not.
  rewrite) make_noise && renice -n 19 -p $$ && until_rest rewrite_memory && echo done ;;
  journal) make_noise && until_rest write_journal && echo done ;;
  rest) rm -f /tmp/churning && echo done ;;
  devices) echo $(ls /sys/block | grep ^vd) $(ls /sys/class/net | grep ^eth) $(nproc) ;;
  boot) cat /proc/sys/kernel/random/boot_id ;;
  store) echo "$argument" | dd of=/dev/vda seek=$token_sector conv=sync,notrunc,fsync oflag=direct 2>/dev/null && echo done ;;
  load) dd if=/dev/vda skip=$token_sector count=1 iflag=direct 2>/dev/null | head -n 1 ;;
  size)
    last=$(($(cat /sys/block/vda/size) - 1))
    echo $((512 * last + $(dd if=/dev/vda skip=$last count=1 iflag=direct 2>/dev/null | wc -c)))
    ;;
  lockup) echo 0 >/proc/sys/kernel/panic && echo 1 >/proc/sys/kernel/sysrq && echo c >/proc/sysrq-trigger ;;
  agent) grep -qs guest_agent /sys/class/virtio-ports/*/name && echo yes || echo no ;;
  touch) mount_spare_disk && touch /files/touched && echo done || echo no ;;
esac
