#!/bin/bash
# PID 1 of the machine that run.sh boots: what a distribution's boot does, as far as the tests need it, then the job and the end.
# Disks: vda this system, vdb node_modules, vdc the checkout, vdd a tar archive of what is in /results at the end.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TERM=dumb LANG=C.UTF-8
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t debugfs debug /sys/kernel/debug
mount -t devtmpfs dev /dev 2>/dev/null
mkdir -p /dev/pts /dev/shm
mount -t devpts devpts /dev/pts
mount -t tmpfs shm /dev/shm
mount -t tmpfs run /run
mount -t tmpfs -o size=1500m tmp /tmp
mount -t cgroup2 cgroup2 /sys/fs/cgroup
ln -sfn /proc/self/fd /dev/fd
ip link set lo up
hostname outer
modprobe -a tun bridge veth kvm
modprobe kvm_amd
[ -e /dev/kvm ] || echo "kvm: there is no /dev/kvm" >/dev/ttyS1
dmesg -n 1
echo "kvm: up" >/dev/ttyS0
# Here the machine is kept (run.sh), without a checkout and with nothing written to its disk; it goes on with one.
until mount -o noatime /dev/vdc /project/twinrun 2>/dev/null; do sleep 0.1; done
mount -o ro /dev/vdb /project/twinrun/node_modules
mount -o remount,rw /
# For guests whose memory is swapped out.
fallocate -l 256M /swap && chmod 600 /swap && mkswap /swap >/dev/null && swapon /swap
cd /project/twinrun || exit
stty -F /dev/ttyS1 raw -echo
bash build/kvm-job </dev/ttyS1 >/dev/ttyS1 2>&1
echo $? >/results/status
tar cf /dev/vdd -C /results .
sync
exec busybox poweroff -f
