#!/bin/bash
# Unpacks OVN and Open vSwitch of Debian 13 into $TWINRUN_CACHE/ovn, else ~/.cache/twinrun/ovn, for test/lab/ovn.ts.
#
# No package is installed, so no maintainer script runs and no service starts. The commands in bin/ start each program with
# Debian 13's loader and libraries, as those of debian-qemu.sh do. They include ethtool, and the nft of the agent's image.
# Needs root (debootstrap) and a Debian mirror; see debian-mirror.sh.
set -euo pipefail

cache=${TWINRUN_CACHE:-${HOME:-/root}/.cache/twinrun}/ovn
root=$cache/root

mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ -d "$cache/bin" ]; then
  exit 0
fi

echo "setup: unpacking OVN"
rm -rf "$root" "$cache/packages" "$cache/bin.new"
debootstrap --variant=minbase --download-only --include=ovn-central,ovn-host,openvswitch-switch,nftables,ethtool \
  trixie "$cache/packages" "$("$(dirname "$0")/debian-mirror.sh")" >"$cache/setup.log" 2>&1 ||
  { tail -5 "$cache/setup.log" >&2; echo "setup: debootstrap failed, see $cache/setup.log" >&2; exit 1; }
for package in "$cache"/packages/var/cache/apt/archives/{lib,zlib,ovn-,openvswitch-,nftables,ethtool}*.deb; do
  dpkg-deb --extract "$package" "$root"
done
rm -rf "$cache/packages"

mkdir "$cache/bin.new"
for program in "$root"/usr/bin/{ovn-{northd,controller,nbctl,sbctl},ovs-{vsctl,appctl},ovsdb-tool} \
  "$root"/usr/sbin/{ovsdb-server,nft,ethtool} "$root"/usr/lib/openvswitch-switch/ovs-vswitchd; do
  command=$cache/bin.new/$(basename "$program")
  cat >"$command" <<END
#!/bin/sh
exec "$root/usr/lib64/ld-linux-x86-64.so.2" --library-path "$root/usr/lib/x86_64-linux-gnu" "$program" "\$@"
END
  chmod 755 "$command"
  "$command" --version >/dev/null
done
mv "$cache/bin.new" "$cache/bin"
