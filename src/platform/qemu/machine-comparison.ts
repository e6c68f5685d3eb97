/**
 * Migration compatibility check between two QEMUs. QEMU itself detects a mismatch only at the end of a migration, when
 * the VM is already paused.
 */
import { parseRamBlocks, readDevices, readMachineType } from "./machine.ts";
import type { QmpCommander } from "./qmp-commands.ts";
import { QmpFailure } from "./qmp-failure.ts";

const LISTED_MAX = 4;

/** One readable line each for the machine type, the RAM blocks and the devices. */
export async function listMachineInventory(qmp: QmpCommander): Promise<readonly string[]> {
  const blocks = parseRamBlocks(await qmp.execute("human-monitor-command", { "command-line": "info ramblock" }), []);
  const inventory = [
    `machine type ${await readMachineType(qmp)}`,
    ...blocks.map(({ name, bytes }) => `memory ${name} of ${bytes} bytes`),
  ];
  // query-pci is unsuitable: a machine that has never run has no numbers for the buses behind its bridges.
  for (const { path, model } of await readDevices(qmp)) {
    const [bus, address] = [await readProperty(qmp, path, "parent_bus"), await readProperty(qmp, path, "addr")];
    inventory.push(`${model} ${lastSegment(path)} on ${lastSegment(bus)} at ${address}`);
  }
  return inventory;
}

const lastSegment = (path: string): string => path.slice(path.lastIndexOf("/") + 1);

async function readProperty(qmp: QmpCommander, path: string, property: string): Promise<string> {
  try {
    const value = await qmp.execute("qom-get", { path, property });
    return typeof value === "string" ? value : JSON.stringify(value);
  } catch (error) {
    if (error instanceof QmpFailure && error.detail.code === "QmpRejected") {
      return "-"; // Not every kind of device has the property.
    }
    throw error;
  }
}

/** Describes the first differences; undefined if there are none. */
export function compareMachineInventories(running: readonly string[], other: readonly string[]): string | undefined {
  const formatDifference = (
    items: readonly string[],
    baseline: readonly string[],
    label: string,
  ): readonly string[] => {
    const known = new Set(baseline);
    const only = items.filter((item) => !known.has(item));
    const more = only.length > LISTED_MAX ? ` and ${only.length - LISTED_MAX} more` : "";
    return only.length === 0 ? [] : [`only ${label} has ${only.slice(0, LISTED_MAX).join(", ")}${more}`];
  };
  const parts = [
    ...formatDifference(running, other, "the running machine"),
    ...formatDifference(other, running, "the new one"),
  ];
  return parts.length === 0 ? undefined : parts.join("; ");
}
