/** `checkpoint.verifyEvery`: an external change to a standby's disk is found without a request. */
import { expect, test } from "@jest/globals";
import { open } from "node:fs/promises";
import { present } from "../../../src/lib/assert.ts";
import { waitTimeoutMs, runWithClients } from "../guest-scenario.ts";

/** No client of the guest writes there. */
const changedAt = 100 * 2 ** 20;

test(
  "a scheduled verification finds a difference, and keeps both versions",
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
      expect(view?.report?.verification?.last).toMatchObject({ differingBytes: 64 * 1024, leftBytes: 64 * 1024 });
      const { buffer } = await disk.read(Buffer.alloc(5), 0, 5, changedAt);
      expect(buffer).toEqual(Buffer.from("wrong"));
    });
  },
  2 * waitTimeoutMs,
);
