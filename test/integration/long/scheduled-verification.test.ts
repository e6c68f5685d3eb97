/** `checkpoint.verifyEvery`: an external change to a standby's disk is repaired automatically. */
import { expect, test } from "@jest/globals";
import { open } from "node:fs/promises";
import { present } from "../../../src/lib/assert.ts";
import { waitTimeoutMs, runWithClients } from "../guest-scenario.ts";

/** No client of the guest writes there. */
const changedAt = 100 * 2 ** 20;

test(
  "a scheduled verification repairs the differences",
  async () => {
    await runWithClients({}, async ({ cluster, guest }) => {
      await using disk = await open(present(guest.specs.b.disks[0], "a disk").path, "r+");
      await disk.write("wrong", changedAt);
      cluster.reassign(guest.name, { checkpoint: { verifyEvery: "1m" } });
      const [view] = await cluster.waitFor(
        "a verification has ended",
        ([now]) => now?.report?.verification?.last !== undefined,
        waitTimeoutMs,
      );
      expect(view?.report?.verification?.last).toMatchObject({ differingBytes: 64 * 1024, leftBytes: 0 });
      const { buffer } = await disk.read(Buffer.alloc(5), 0, 5, changedAt);
      expect(buffer).toEqual(Buffer.alloc(5));
    });
  },
  2 * waitTimeoutMs,
);
