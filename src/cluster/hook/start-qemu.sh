#!/bin/sh
# The <emulator> of a protected VM; libvirt runs it in KubeVirt's launcher container.
#
# The QEMU of that image has a file capability, so the dynamic loader ignores LD_PRELOAD for it. A copy has none, and a protected VM
# does not need it (cap_net_bind_service, for user-mode networking). The copy has the same name and arguments, by which
# virt-handler and the agents of every release find QEMU.

# In libvirt's order.
qemu=/usr/bin/qemu-system-$(uname -m)
[ -x "$qemu" ] || qemu=/usr/libexec/qemu-kvm

# libvirt probes QEMU's features without the domain's environment.
directory=${TWINRUN_QEMU_DIRECTORY:-}
[ "$directory" != "" ] || exec "$qemu" "$@"

# QEMU looks for its modules and firmware relative to its executable, or below a qemu-bundle beside it.
copy=$directory/${qemu##*/}
if mkdir -p "$directory" && ln -sfn / "$directory/qemu-bundle" && cp -f "$qemu" "$copy" && [ -x "$copy" ]; then
  exec "$copy" "$@"
fi

# An unprotected VM is better than none. The engine reports that the shim is missing.
echo "twinrun: cannot run a copy of $qemu in $directory, so the shim may not load" >&2
rm -f "$copy"
exec "$qemu" "$@"
