/**
 * PCI topologies of KubeVirt's releases (docs/pci-topology.md and allocateHotplugPorts there).
 *
 * KubeVirt defines a domain with placeholder interfaces, reads the devices back with the addresses that libvirt has assigned,
 * and defines it again without the placeholders. The hooks run before each definition.
 */

/**
 * - `plain`: one definition, without ports for hotplug.
 * - `v2`: all free ports come from placeholders, and precede the controllers and disks.
 * - `v3`: as many ports, but most of them follow the devices, which therefore have other addresses.
 * - `v3-hotplug-off`: as `v3`, and the guest cannot unplug devices other than NICs.
 */
export const deviceLayouts = ["plain", "v2", "v3", "v3-hotplug-off"] as const;
export type DeviceLayout = (typeof deviceLayouts)[number];

/** The environment variable by which an image selects its layout. */
export const layoutVariable = "LAB_DEVICE_LAYOUT";

export type DomainDefiner = {
  /** Runs the hooks and defines their result, which it returns. */
  readonly define: (xml: string) => Promise<string>;
  /** Returns the defined domain as `virsh dumpxml` prints it. */
  readonly readBack: () => Promise<string>;
};

/** KubeVirt's example of a VM with more than 2 GiB. For VMs as small as the lab's, its two topologies are equal. */
const freePorts = 9;
const interfaceSlots = 4;

const interfacePattern = /<interface .*?<\/interface>/gs;
const devicesPattern = /<devices>.*<\/devices>/s;
const rootPortPattern = /<controller [^>]*model=["']pcie-root-port["'][^>]*(?<!\/)>.*?<\/controller>/gs;

export async function defineDomain(
  xml: string,
  layout: DeviceLayout,
  { define, readBack }: DomainDefiner,
): Promise<void> {
  if (layout === "plain") {
    await define(xml);
    return;
  }
  const interfaces = xml.match(interfacePattern) ?? [];
  const placeholders = layout === "v2" ? freePorts : Math.max(0, interfaceSlots - interfaces.length);
  await define(
    appendDevices(
      xml,
      Array.from({ length: placeholders }, (_, index) => encodePlaceholder(index)),
    ),
  );
  const defined = await readBack();
  const devices = (devicesPattern.exec(defined)?.[0] ?? "").replaceAll(interfacePattern, "");
  const addressed = withUuid(xml, defined).replace(devicesPattern, () => appendDevices(devices, interfaces));
  const edited = await define(addressed);
  if (layout !== "v2") {
    const extended = appendRootPorts(edited, freePorts - placeholders);
    await define(layout === "v3" ? extended : disableHotplug(extended));
  }
}

const appendDevices = (xml: string, devices: readonly string[]): string =>
  xml.replace("</devices>", (end) => `${devices.join("")}${end}`);

const encodePlaceholder = (index: number): string =>
  `<interface type="ethernet"><source></source><target dev="placeholder-${index}" managed="no"></target>` +
  `<model type="virtio-non-transitional"></model><alias name="placeholder-${index}"></alias></interface>`;

/** libvirt redefines a domain only under its UUID. KubeVirt gives every VMI one; the lab does not. */
const withUuid = (xml: string, defined: string): string =>
  xml.includes("<uuid>")
    ? xml
    : xml.replace("</name>", (end) => `${end}${/<uuid>.*?<\/uuid>/.exec(defined)?.[0] ?? ""}`);

const indexOf = (controller: string): number => Number(/ index=["']([0-9]+)/.exec(controller)?.[1]);

function appendRootPorts(xml: string, count: number): string {
  const last = Math.max(0, ...(xml.match(rootPortPattern) ?? []).map(indexOf));
  const encode = (index: number): string =>
    `<controller type="pci" index="${index}" model="pcie-root-port"></controller>`;
  return appendDevices(
    xml,
    Array.from({ length: count }, (_, offset) => encode(last + 1 + offset)),
  );
}

/** As KubeVirt's DisableHotplugOnOccupiedRootPorts. The index of a port is the number of the bus behind it. */
function disableHotplug(xml: string): string {
  const addresses = xml.replaceAll(interfacePattern, "").matchAll(/<address [^>]*\bbus=["'](0x[0-9a-f]+)/g);
  const occupied = new Set([...addresses].map(([, bus]) => Number(bus)));
  return xml.replaceAll(rootPortPattern, (port) =>
    occupied.has(indexOf(port))
      ? port.replace(/ hotplug=["']\w+["']/, "").replace("<target ", '<target hotplug="off" ')
      : port,
  );
}
