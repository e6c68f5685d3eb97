/**
 * Size limit of a disk. QEMU gives a guest all of a block device, and `block_resize` cannot make that smaller. The option `size`
 * of the raw format can. libvirt 10 omits the format node of a raw disk, in which case one is inserted below the guest's device.
 */
import { present } from "../../lib/assert.ts";
import type { MachineDisk } from "./machine.ts";
import type { QmpClient } from "./qmp-client.ts";
import { QmpFailure } from "./qmp-failure.ts";

/** The disk must have no mirror. Its node may be another one afterwards. */
export async function limitDiskSize(qmp: QmpClient, disk: MachineDisk, size: number): Promise<void> {
  if (disk.driver === "raw") {
    await reopen(qmp, disk, { size });
    return;
  }
  const nodes = await qmp.execute("query-named-block-nodes", { flat: true });
  const node = `twinrun-limit-${nodes.length}`;
  await qmp.execute("blockdev-add", { ...encodeOptions(disk, disk.node), "node-name": node, size });
  await qmp.execute("qom-set", { path: disk.qdev, property: "drive", value: node });
}

/** Resizes a disk, and removes its limit if it has one. */
export async function resizeDisk(qmp: QmpClient, disk: MachineDisk, size: number): Promise<void> {
  const resize = (): Promise<unknown> =>
    qmp.execute("block_resize", { "node-name": disk.node, size }, { timeoutMs: 0 });
  try {
    await resize();
  } catch (error) {
    if (!(error instanceof QmpFailure && error.message.includes("fixed-size"))) {
      throw error;
    }
    await reopen(qmp, disk, {});
    await resize();
  }
}

async function reopen(qmp: QmpClient, disk: MachineDisk, limit: { readonly size?: number }): Promise<void> {
  const stats = await qmp.execute("query-blockstats", { "query-nodes": true });
  const file = stats.find((each) => each["node-name"] === disk.node)?.parent?.["node-name"];
  const options = { ...encodeOptions(disk, present(file, "the file of a raw disk")), "node-name": disk.node, ...limit };
  await qmp.execute("blockdev-reopen", { options: [options] });
}

/** Whether a discard has an effect remains the decision of the file's node. */
const encodeOptions = (
  { isDirect }: MachineDisk,
  file: string,
): { readonly driver: "raw" } & Record<string, unknown> => ({
  driver: "raw",
  file,
  discard: "unmap",
  cache: { direct: isDirect },
});
