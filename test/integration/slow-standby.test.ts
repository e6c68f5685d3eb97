/** With durable commits, clients wait for the standby's disk. That wait is longer than the timeout of an acknowledgement here. */
import { expect, jest, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { countReplies, waitForReplies } from "../lab/load.ts";
import { shareFaultyPair } from "./faulty-pair.ts";
import { waitTimeoutMs } from "./guest-scenario.ts";

jest.setTimeout(3 * waitTimeoutMs);

const withPair = shareFaultyPair({ detectionTimeoutMs: 1_200 });

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "[standby-disk-slow] in %s no commit is confirmed while the standby's disk stalls, and the VM stays protected",
  (mode) =>
    withPair(
      async ({ cluster, guest, disks, witnesses, standby }) => {
        const sinceMs = Date.now();
        disks[standby].freeze();
        await sleep(1_000); // Clients report four times a second.
        const before = countReplies(witnesses);
        await sleep(2_500);
        const confirmedCount = countReplies(witnesses) - before;
        disks[standby].resume();
        await waitForReplies(witnesses, 20, waitTimeoutMs);
        expect([confirmedCount, cluster.listTransitions(guest.name, sinceMs)]).toEqual([0, []]);
      },
      { mode },
    ),
);
