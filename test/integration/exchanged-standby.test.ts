/** A standby's image is rewritten in place while its agent is stopped, and its QEMU keeps waiting. */
import { expect, test } from "@jest/globals";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import { restoredPathOf } from "../../src/replication/engine/volumes/restored-marker.ts";
import { nodeName } from "../lab/lab-certificates.ts";
import { readResyncs } from "../lab/resyncs.ts";
import { waitTimeoutMs, waitUntilOn } from "./guest-scenario.ts";
import { writeNumber } from "./numbered-writes.ts";
import { sharePair } from "./shared-pair.ts";

const withPair = sharePair({});

test.each([
  ["emptied", false, 1001],
  ["reverted and accepted", true, 9002],
])(
  "a standby that was %s under its waiting QEMU gets the confirmed writes again",
  (_, isAccepted, number) =>
    withPair(async (pair) => {
      const { lab, cluster, guest, primary, standby } = pair;
      const { path } = present(guest.specs[standby].disks[0], "a disk");
      const earlier = readFileSync(path);
      await writeNumber(pair, number);

      await cluster.agents[standby].stop();
      expect(readFileSync(path).includes(` ${number}\n`)).toBe(true);
      writeFileSync(path, isAccepted ? earlier : Buffer.alloc(earlier.length), { flag: "r+" });
      if (isAccepted) {
        const stateDirectory = join(lab.diskDirectory(standby), "state");
        const marker = restoredPathOf({ stateDirectory, guest: guest.name, node: nodeName(standby) });
        mkdirSync(dirname(marker), { recursive: true });
        writeFileSync(marker, "");
      }
      cluster.startAgent(standby);
      await cluster.waitUntilProtected(waitTimeoutMs);
      const method = readResyncs(lab, primary).at(-1)?.disks;

      await cluster.killQemu(primary, guest.name);
      await waitUntilOn(pair, standby);
      expect({ method, hasWrite: readFileSync(path).includes(` ${number}\n`) }).toEqual({
        method: "hashes",
        hasWrite: true,
      });
    }),
  2 * waitTimeoutMs,
);
