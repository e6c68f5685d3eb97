/**
 * The devices of a KubeVirt VM as QEMU arguments, for a VM that runs without libvirt. They are those of the VMs on the
 * lab's cluster (kubernetes/kubevirt/domain-xml.ts): KubeVirt's defaults and a random number generator. Every checkpoint
 * stops, saves and restarts each of them, so a pause that is measured without them is too short.
 */
const FUNCTIONS_PER_SLOT = 8;
const FIRST_PORT_SLOT = 2;

/**
 * Completes the arguments of a q35 machine that has only its disks and NICs. As with libvirt, each virtio device gets a
 * PCIe root port, and one more port stays free. `agentChannel` is the character device of the guest agent, without an id.
 */
export function addKubevirtDevices(machine: readonly string[], agentChannel: string): string[] {
  let portsCount = 0;
  const plugged = [
    ...machine,
    // As libvirt does. The engine finds the threads whose priority it raises by their names.
    ...["-name", "debug-threads=on"],
    ...["-device", "VGA,vgamem_mb=16,bus=pcie.0,addr=1"],
    ...["-device", "virtio-scsi-pci,id=scsi0"],
    ...["-device", "virtio-serial-pci,id=serial-bus"],
    ...["-chardev", `${agentChannel},id=agent`],
    ...["-device", "virtserialport,bus=serial-bus.0,chardev=agent,name=org.qemu.guest_agent.0"],
    ...["-device", "virtio-balloon-pci,id=balloon0,free-page-reporting=on"],
    ...["-object", "rng-random,id=random,filename=/dev/urandom"],
    ...["-device", "virtio-rng-pci,rng=random"],
  ].map((word) => word.replace(/^virtio-\w+-pci/, (type) => `${type}-non-transitional,bus=port${portsCount++}`));
  const ports = Array.from({ length: portsCount + 1 }, (_, port) => {
    const address = `${FIRST_PORT_SLOT + Math.floor(port / FUNCTIONS_PER_SLOT)}.${port % FUNCTIONS_PER_SLOT}`;
    return ["-device", `pcie-root-port,id=port${port},chassis=${port + 1},addr=${address},multifunction=on`];
  });
  return [...ports.flat(), ...plugged];
}
