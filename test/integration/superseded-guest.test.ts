/** A guest that was started at another site is paused on both sides of its old pair, and resumes when that run ends. */
import { expect, test } from "@jest/globals";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import type { AgentMessage } from "../../src/replication/core/assignment.ts";
import { createCluster } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import {
  countLastReplies,
  countReplies,
  isFlawless,
  startWitnesses,
  stopWitnesses,
  sumVerdicts,
  waitForReplies,
} from "../lab/load.ts";
import { pairHosts, placeGuest } from "../lab/placement.ts";

const waitTimeoutMs = 300_000;

test(
  "[superseded-guest] a guest that runs at another site by now is neither run, taken over nor booted here",
  async () => {
    await withLab({}, async (lab) => {
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const program = new URL("../fixtures/recovery/put-recovery-order.ts", import.meta.url).pathname;
      const cluster = await createCluster(lab, {
        guests: [guest],
        firstPrimary: "a",
        failover: { detectionTimeoutMs: 2_000 },
        environment: { NODE_OPTIONS: `--import=${program}` },
      });
      const send = async (message: AgentMessage): Promise<void> => {
        const { sides } = await cluster.readGuest(guest.name);
        for (const host of pairHosts) {
          writeFileSync(join(lab.runDirectory(host), guest.name, "agent-word.json"), JSON.stringify(message));
          process.kill(present(sides[host]?.enginePid, `an engine on host ${host}`), "SIGUSR2");
        }
      };
      cluster.start();
      await waitForGuest(guest, waitTimeoutMs / 4);
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 20, stallMs: 120_000 });
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);

      await send({ tag: "superseded", by: "ann", reason: "the site was flooded" });
      const expectPaused = async (): Promise<void> => {
        await cluster.waitFor(
          "the status explains why the guest is paused",
          ([view]) =>
            /\bann\b.*flooded/.test(view?.report?.conditions.find(({ type }) => type === "InSync")?.message ?? ""),
          waitTimeoutMs / 4,
        );
        const before = await countLastReplies(witnesses);
        await sleep(2_500);
        expect(countReplies(witnesses)).toBe(before);
      };
      await expectPaused();
      // The next engine knows it too, and lets nobody take the guest over.
      const killed = (await cluster.readGuest(guest.name)).sides.a?.enginePid;
      await cluster.killEngine("a", guest.name);
      await cluster.waitFor(
        "the next engine runs",
        ([view]) => (view?.sides.a?.enginePid ?? killed) !== killed,
        waitTimeoutMs / 4,
      );
      await expectPaused();
      expect((await cluster.readGuest(guest.name)).primary).toBe("a");

      await send({ tag: "superseded", by: null, reason: "" });
      await waitForReplies(witnesses, 20, waitTimeoutMs / 4);
      await cluster.waitUntilProtected(waitTimeoutMs / 4);
      expect(isFlawless(sumVerdicts(await stopWitnesses(witnesses)))).toBe(true);
    });
  },
  waitTimeoutMs,
);
