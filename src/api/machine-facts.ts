/**
 * Allowlist for the description of a running VM: those parts of a libvirt domain that the guest sees, and on which the
 * state of its QEMU depends. Nothing in it names a file, a socket, a device of the host or an argument of QEMU.
 *
 * Left out, because a QEMU loads the state whatever they are: SMBIOS, the boot order and the sleep states (the firmware has read
 * them already), and how disks and network cards are served (cache, error policy, I/O threads, vhost).
 */

/** Guest-visible settings ("facts") of a domain XML element: attributes as `@name`, text as `#text`, and children by name. */
export type MachineFacts = { readonly [name: string]: string | readonly MachineFacts[] };

/** The allowed facts of one element. */
export type FactRule = {
  /** Attributes as `@name`, and `#text`. */
  readonly values: readonly string[];
  readonly children: ReadonlyMap<string, FactRule>;
  /**
   * Paths of the facts that distinguish the element from its siblings, such as `alias/@name`. Ties are matched in order.
   */
  readonly identity: readonly string[];
  /**
   * What the hook does if only one of the two machines has the element. `copied`: it adds or removes the element. `shared`: the
   * same, but it removes only the facts, because the element also holds settings of the pod. `backed`: it refuses, because a
   * file, a socket or a tap of the pod stands behind the element.
   */
  readonly presence: "copied" | "shared" | "backed";
};

function rule(values: string, children: Readonly<Record<string, FactRule>> = {}): FactRule {
  return {
    values: values.split(" ").filter((name) => name !== ""),
    children: new Map(Object.entries(children)),
    identity: [],
    presence: "copied",
  };
}

const identifiedBy = (identity: string, base: FactRule): FactRule => ({ ...base, identity: identity.split(" ") });
const shared = (base: FactRule): FactRule => ({ ...base, presence: "shared" });
const backed = (base: FactRule): FactRule => ({ ...base, presence: "backed" });
const sameRuleFor = (names: string, base: FactRule): Record<string, FactRule> =>
  Object.fromEntries(names.split(" ").map((name) => [name, base]));

const STATE = rule("@state");
const SIZE = rule("@unit #text");

const CPU = rule("@mode @match @check @migratable", {
  model: rule("@fallback @vendor_id #text"),
  vendor: rule("#text"),
  topology: rule("@sockets @dies @clusters @cores @threads"),
  cache: rule("@level @mode"),
  maxphysaddr: rule("@mode @bits @limit"),
  feature: identifiedBy("@name", rule("@policy @name")),
  numa: rule("", { cell: identifiedBy("@id", rule("@id @cpus @memory @unit")) }),
});

const FEATURES = rule("", {
  ...sameRuleFor("acpi pae hap pmu pvspinlock vmport vmcoreinfo ps2", STATE),
  apic: rule("@eoi"),
  gic: rule("@version"),
  ioapic: rule("@driver"),
  smm: rule("@state", { tseg: SIZE }),
  kvm: rule("", sameRuleFor("hidden hint-dedicated poll-control pv-ipi", STATE)),
  hyperv: rule("@mode", {
    ...sameRuleFor("relaxed vapic vpindex runtime synic reset frequencies reenlightenment ipi evmcs avic", STATE),
    ...sameRuleFor("stimer tlbflush", rule("@state", sameRuleFor("direct extended", STATE))),
    spinlocks: rule("@state @retries"),
    vendor_id: rule("@state @value"),
  }),
});

const VIRTIO = "@iommu @ats @packed @page_per_vq";
const ADDRESS =
  "@type @domain @bus @slot @function @multifunction @controller @target @unit @port @iobase @irq @cssid @ssid @devno";

const device = (values: string, children: Readonly<Record<string, FactRule>> = {}): FactRule =>
  rule(values, { alias: rule("@name"), address: rule(ADDRESS), acpi: rule("@index"), ...children });

/** A disk's name in `target` is left out: the guest does not see it, and KubeVirt knows its disks by that name. */
const DISK = device("@device @model", {
  target: shared(rule("@bus @rotation_rate @removable")),
  driver: shared(rule(`@queues @queue_size ${VIRTIO}`)),
  blockio: rule("@logical_block_size @physical_block_size @discard_granularity"),
  ...sameRuleFor("serial wwn vendor product", rule("#text")),
});

const INTERFACE = device("", {
  mac: rule("@address"),
  model: rule("@type"),
  driver: shared(rule(`@queues @rx_queue_size @tx_queue_size ${VIRTIO}`)),
  mtu: rule("@size"),
  rom: shared(rule("@enabled @bar")),
});

const CONTROLLER = device("@type @index @model @ports @vectors", {
  model: rule("@name"),
  target: rule("@chassis @chassisNr @port @busNr @index @hotplug @memReserve", { node: rule("#text") }),
  driver: shared(rule(`@queues ${VIRTIO}`)),
  master: rule("@startport"),
  pcihole64: SIZE,
});

const driver = shared(rule(VIRTIO));

const DEVICES = rule("", {
  disk: backed(identifiedBy("alias/@name @device target/@bus", DISK)),
  interface: backed(identifiedBy("alias/@name", INTERFACE)),
  controller: identifiedBy("@type @index", CONTROLLER),
  serial: backed(device("")),
  channel: backed(identifiedBy("target/@name", device("", { target: shared(rule("@type @name")) }))),
  redirdev: backed(device("@bus")),
  tpm: backed(identifiedBy("@model", device("@model"))),
  rng: backed(device("@model", { driver })),
  input: identifiedBy("@type @bus", device("@type @bus @model", { driver })),
  video: device("", { model: rule("@type @ram @vram @vram64 @vgamem @heads @primary @edid"), driver }),
  memballoon: device("@model @autodeflate @freePageReporting", { driver }),
  watchdog: identifiedBy("@model", device("@model @action")),
  sound: device("@model", { codec: rule("@type") }),
  panic: identifiedBy("@model", device("@model")),
  hub: device("@type"),
});

/** Children of `devices` that are pod-side backends of other devices, not guest devices. */
export const BACKEND_ELEMENTS: readonly string[] = ["emulator", "graphics", "audio", "console"];

/** KubeVirt allows hotplug of more sockets and more memory by default, which shows in `vcpus`, `maxMemory` and a NUMA cell. */
export const DOMAIN_FACTS = rule("", {
  os: shared(rule("", { type: shared(rule("@arch @machine")) })),
  memory: SIZE,
  maxMemory: rule("@slots @unit #text"),
  vcpu: rule("@current #text"),
  vcpus: rule("", { vcpu: identifiedBy("@id", rule("@id @enabled @hotpluggable @order")) }),
  cpu: CPU,
  features: shared(FEATURES),
  clock: shared(rule("", { timer: identifiedBy("@name", rule("@name @present @tickpolicy @track @frequency @mode")) })),
  devices: shared(DEVICES),
});

/** The children of one name; none if there are no facts. */
export function listFacts(facts: MachineFacts | undefined, name: string): readonly MachineFacts[] {
  const children = facts?.[name];
  return typeof children === "object" ? children : [];
}

/** The value at a path such as `os/type/@machine`, which leads through the first child of each name. */
export function readFact(facts: MachineFacts | undefined, path: string): string | undefined {
  const names = path.split("/");
  const last = names.pop() ?? "";
  const value = names.reduce((at, name) => listFacts(at, name)[0], facts)?.[last];
  return typeof value === "string" ? value : undefined;
}
