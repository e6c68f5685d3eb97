/** The virtual hardware that simulated launchers give their QEMUs, and what agents report of it. */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import { parsePin, type MachineReport } from "../../src/api/pinned-machine.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import type { Vmi } from "../../src/cluster/core/objects/cluster-objects.ts";
import { readObjects, readText } from "../../src/lib/json-merge.ts";
import { sha256 } from "../../src/lib/sha.ts";

export class SimulatedMachines {
  /** The PCI bus of the first disk in launchers that start from now on. KubeVirt 1.6 moved it from 7 to 13. */
  firstBus = 7;
  /** False for agents of a release that reports no hardware. */
  isReported = true;
  /** Changes what the launchers that start from now on make of any description, as a newer libvirt does. */
  rewrite = (description: string): string => description;
  readonly #byUid = new Map<string | undefined, string>();

  /** A QEMU keeps the hardware with which it was started. */
  describe(vmi: Vmi): string {
    const { uid, annotations } = vmi.metadata;
    const description =
      this.#byUid.get(uid) ?? this.rewrite(annotations?.[vmiAnnotations.runningMachine] ?? this.#build(vmi));
    this.#byUid.set(uid, description);
    return description;
  }

  report({ metadata }: GuestPair, vmi: Vmi | undefined, role: string): MachineReport | undefined {
    const description = vmi && this.describe(vmi);
    if (description === undefined || !this.isReported || (role !== "primary" && role !== "standby")) {
      return undefined;
    }
    const digest = sha256(description).slice(0, 32);
    return role === "primary" && digest !== parsePin(metadata.annotations).digest
      ? { digest, description }
      : { digest };
  }

  /** Whether the QEMU of one VMI loads the state of the other's. */
  fits(one: Vmi | undefined, other: Vmi | undefined): boolean {
    const readDevices = (vmi: Vmi): string => JSON.stringify(readObjects(JSON.parse(this.describe(vmi)), "devices"));
    return one === undefined || other === undefined || readDevices(one) === readDevices(other);
  }

  #build({ spec }: Vmi): string {
    const listDevices = (kind: string): ReturnType<typeof readObjects> => readObjects(spec, "domain", "devices", kind);
    const disk = listDevices("disks").map((each, index) => ({
      alias: [{ "@name": `ua-${readText(each, "name") ?? ""}` }],
      address: [{ "@bus": readText(each, "disk", "pciAddress")?.split(":")[1] ?? String(this.firstBus + index) }],
    }));
    const nics = listDevices("interfaces").map((each) => ({
      model: [{ "@type": readText(each, "model") ?? "virtio" }],
      mac: [{ "@address": readText(each, "macAddress") }],
    }));
    return JSON.stringify({
      os: [{ type: [{ "@machine": readText(spec, "domain", "machine", "type") ?? "q35" }] }],
      memory: [{ "#text": readText(spec, "domain", "memory", "guest") ?? "1Gi" }],
      vcpu: [{ "#text": "1" }],
      cpu: [{ "@mode": "custom" }],
      devices: [{ disk, interface: nics }],
    });
  }
}
