#!/bin/bash
# The firmware and initrd of a Debian host: becomes its systemd, as the first process of the namespaces that host.ts has made.
#
# usage: boot.sh IMAGE DIRECTORY CGROUP [PATH=SOURCE]...
#   IMAGE        the root file system, which is never changed
#   DIRECTORY    the host's disk: `changes` to the image, and `disk`, which is /mnt/disk
#   PATH=SOURCE  a file or directory of the machine that the host can read at PATH
#
# The kernel belongs to the machine. The host gets no real device, and can change only the settings of its own network.
set -euo pipefail
image=$1 directory=$2 cgroup=$3
root=$directory/root

# Prints the mount point, type and options of each hierarchy.
list_hierarchies() {
  awk '$3 ~ /^cgroup2?$/ && $2 ~ /^\/sys\/fs\/cgroup/ { print $2, $3, $4 }' /proc/self/mounts
}

join_control_groups() {
  local path list
  while read -r path _; do
    mkdir "$path/$cgroup"
    # A new cpuset of cgroup v1 is empty, and nothing can run in it.
    for list in cpuset.cpus cpuset.mems; do
      [ ! -e "$path/$list" ] || cat "$path/$list" >"$path/$cgroup/$list"
    done
    echo $$ >"$path/$cgroup/cgroup.procs"
  done < <(list_hierarchies)
}

# usage: bind SOURCE PATH ro|rw
bind() {
  if [ -d "$1" ]; then
    mkdir -p "$root$2"
  elif [ ! -e "$root$2" ]; then
    install -D /dev/null "$root$2"
  fi
  mount --bind "$1" "$root$2"
  mount -o "remount,bind,$3" "$root$2"
}

# usage: replace PATH, with the content on standard input
replace() {
  local copy=$root/run/firmware/${1//\//-}
  cat >"$copy"
  bind "$copy" "$1" ro
}

mount_kernel() {
  local path type options
  mount -t proc proc "$root/proc"
  bind "$root/proc/sys" /proc/sys ro
  bind "$root/proc/sys/net" /proc/sys/net rw
  [ ! -e /proc/sysrq-trigger ] || replace /proc/sysrq-trigger </dev/null
  replace /proc/sys/kernel/random/boot_id </proc/sys/kernel/random/uuid
  sed '/^flags/s/$/ vmx/' /proc/cpuinfo | replace /proc/cpuinfo
  # The kubelet exits unless it finds these values or can set them.
  for path in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1,keys/root_max{keys=1000000,bytes=25000000}}; do
    [ ! -e "/proc/sys/${path%=*}" ] || replace "/proc/sys/${path%=*}" <<<"${path#*=}"
  done

  mount -t sysfs sysfs "$root/sys"
  mount -o remount,bind,ro "$root/sys"
  bind "$root/sys/devices/virtual/net" /sys/devices/virtual/net rw
  mount -t tmpfs -o mode=755 tmpfs "$root/sys/fs/cgroup"
  while read -r path type options; do
    mkdir -p "$root$path"
    mount -t "$type" -o "$options" "$type" "$root$path"
  done <<<"$(list_hierarchies)"
}

mount_devices() {
  local name major minor
  mount -t tmpfs -o mode=755 tmpfs "$root/dev"
  mkdir "$root"/dev/{net,pts,shm}
  # The kernel's log is a second null device.
  while read -r name major minor; do
    mknod --mode 666 "$root/dev/$name" c "$major" "$minor"
  done < <(printf '%s\n' 'null 1 3' 'zero 1 5' 'full 1 7' 'random 1 8' 'urandom 1 9' 'tty 5 0' 'net/tun 10 200' 'kmsg 1 3')
  mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts "$root/dev/pts"
  ln -s pts/ptmx "$root/dev/ptmx"
}

if [ "${IS_IN_CGROUP:-}" = "" ]; then
  join_control_groups
  IS_IN_CGROUP=yes exec unshare --cgroup bash "$0" "$@"
fi

mkdir -p "$directory"/{changes,work,root,disk}
mount -t overlay -o "lowerdir=$image,upperdir=$directory/changes,workdir=$directory/work" overlay "$root"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mkdir "$root/run/firmware"
mount_kernel
mount_devices
bind "$directory/disk" /mnt/disk rw
for shared in "${@:4}"; do
  bind "${shared#*=}" "${shared%%=*}" ro
done

cd "$root"
pivot_root . .
umount --lazy .
cd /
# systemd does this itself only outside a container. Pods with two-way mounts need it.
mount --make-rshared /
exec setpriv --bounding-set "$DROPPED_CAPABILITIES" env --ignore-environment container=lxc /sbin/init
