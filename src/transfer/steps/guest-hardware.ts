/**
 * Selects the disk bus and NIC model of an imported VM. The guest OS depends on its existing drivers and device names,
 * so the OVF's bus is kept if KubeVirt supports it, and Windows gets devices for which it has drivers.
 */
import type { OvfExtra } from "../core/ovf-extras.ts";
import type { DiskController, OvfMachine } from "../core/ovf.ts";
import { usageError } from "../../lib/cli-failure.ts";
import type { DiskTraits } from "../core/disk-traits.ts";

const BUSES = ["virtio", "sata", "scsi"] as const;
const MODELS = ["virtio", "e1000e"] as const;
export type DiskBus = (typeof BUSES)[number];
export type NicModel = (typeof MODELS)[number];

type HardwareFlags = {
  readonly diskBus: string | undefined;
  readonly nicModel: string | undefined;
  readonly keepsIdentity?: boolean;
};
type Hardware = {
  readonly diskBus: DiskBus;
  readonly nicModel: NicModel;
  /** Warnings about differences from the OVF. */
  readonly notes: readonly string[];
};

/** A system that needs one of these fails only when it boots, after the copy, and does not say why. */
const EXTRA_NOTES: Readonly<Record<OvfExtra, string>> = {
  tpm: "the OVF does not include the content of its TPM, so the VM gets an empty one: BitLocker asks once for its recovery key",
  secureBoot: "Secure Boot is on, with the default keys of KubeVirt: enroll any custom keys again",
  firmwareState: "the UEFI variables and TPM state are imported, too",
  cdImage:
    "the CD in the drive of the OVF's VM is not imported: if the guest needs it, add it as a volume in a --template",
  properties:
    "the OVF asks for properties, such as addresses or passwords, and the guest is not given them: set them in the guest, or by " +
    "cloud-init in a --template",
  macAddresses: "the NICs get different MAC addresses than in the OVF: --keep-identity keeps those",
};

/** Throws UsageWrong for unsupported values in `given`. */
export function chooseHardware(
  given: HardwareFlags,
  machine: OvfMachine | undefined,
  bootDisk: DiskTraits | undefined,
): Hardware {
  const isWindows = [machine, bootDisk].some((each) => each?.isWindows === true);
  const { diskController, networks, extras }: Partial<OvfMachine> = machine ?? {};
  const ovfBus = chooseDiskBus(diskController, isWindows);
  const hasNics = isWindows && networks?.length !== 0;
  return {
    diskBus: parseChoice("disk-bus", given.diskBus, BUSES, ovfBus.bus),
    nicModel: parseChoice("nic-model", given.nicModel, MODELS, isWindows ? "e1000e" : "virtio"),
    notes: [
      ...(given.diskBus === undefined && ovfBus.note !== undefined ? [ovfBus.note] : []),
      ...(given.nicModel === undefined && hasNics
        ? ["the NICs are e1000e, for which Windows has a driver (--nic-model virtio is faster, with virtio drivers)"]
        : []),
      ...describeExtras(extras ?? [], given),
    ],
  };
}

const describeExtras = (extras: readonly OvfExtra[], { keepsIdentity = false }: HardwareFlags): readonly string[] =>
  extras
    .filter((extra) => extra !== "macAddresses" || !keepsIdentity)
    .filter((extra) => !extras.includes("firmwareState") || !["tpm", "secureBoot"].includes(extra))
    .map((extra) => EXTRA_NOTES[extra]);

type ChosenBus = { readonly bus: DiskBus; readonly note?: string };

function chooseDiskBus(controller: DiskController | undefined, isWindows: boolean): ChosenBus {
  const faster = "--disk-bus virtio is faster, for a guest with virtio drivers";
  const unsupportedAdapter = "the OVF has its disks on an adapter that KubeVirt does not have";
  switch (controller) {
    case "sata":
      return { bus: "sata", note: `the disks are on SATA, as in the OVF (${faster})` };
    case "virtio-scsi":
      return { bus: "scsi" };
    case "another":
    case undefined:
      if (isWindows) {
        return { bus: "sata", note: `the disks are on SATA, for which Windows has a driver (${faster})` };
      }
      return controller === undefined
        ? { bus: "virtio" }
        : {
            bus: "virtio",
            note: `${unsupportedAdapter}: they are on virtio (--disk-bus sata is for a guest without virtio drivers)`,
          };
  }
}

/** Throws UsageWrong. */
export function parseChoice<Value extends string>(
  flag: string,
  given: string | undefined,
  choices: readonly Value[],
  fallback: Value,
): Value {
  const chosen = choices.find((choice) => choice === (given ?? fallback));
  if (chosen === undefined) {
    throw usageError(`--${flag} must be ${choices.join(" or ")}, not ${given ?? ""}`);
  }
  return chosen;
}
