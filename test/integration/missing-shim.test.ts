/** An agent configured without the shim: its guests run unprotected, and the status names the host. */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../lab/load.ts";
import { placeGuest, type PairHost } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;

test.each<{ readonly host: PairHost; readonly side: string }>([
  { host: "a", side: "the primary's host" },
  { host: "b", side: "the standby's host" },
])(
  "without the shim on $side the guest serves unprotected",
  async ({ host }) => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", withoutShim: [host] });
      cluster.start();
      await waitForGuest(guest, waitTimeoutMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 60_000 });

      const problem = { type: "InSync", names: ["twinrun-shim.so"] } as const;
      const output = await cluster.waitForProblem(host, guest.name, problem, waitTimeoutMs / 4);
      expect(output).toMatchObject({ primary: "a", isProtected: false });
      await sleep(3000);
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      const verdict = sumVerdicts(await stopWitnesses(witnesses));
      expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
      expect(isFlawless(verdict)).toBe(true);
      // Neither QEMU nor the engine is in a restart loop.
      const after = await cluster.readGuest(guest.name);
      expect(after).toMatchObject({ primary: "a", isProtected: false });
      for (const side of ["a", "b"] as const) {
        expect(after.sides[side]).toMatchObject({ supervision: "running", engineRestartsCount: 0, trouble: null });
      }
    });
  },
  waitTimeoutMs,
);
