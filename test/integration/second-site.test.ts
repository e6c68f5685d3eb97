/** A guest runs at a second site: after a planned move, and from a point with its memory after the loss of its own site. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { join } from "node:path";
import { present } from "../../src/lib/assert.ts";
import type { ControlResults } from "../../src/recovery/vault/cli/control-messages.ts";
import { evaluateResume } from "../../src/recovery/vault/machine/boot-verdict.ts";
import { type RemoteVault, openSecondSite, configureRecovery, waitForNewPoints } from "../lab/remote-vault.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { guestPorts } from "../lab/guests.ts";
import type { Lab } from "../lab/hosts.ts";
import { pairHosts, type PlacedGuest } from "../lab/placement.ts";
import { runInGuest } from "./guest-scenario.ts";
import { sharePair } from "./shared-pair.ts";

const waitTimeoutMs = 600_000;

let vault: RemoteVault;
const withPair = sharePair({
  prepare: async ({ lab, guest }) => {
    vault = await openSecondSite(lab, guest);
  },
});

test(
  "a guest moves to another site without a loss, and fails back incrementally",
  async () => {
    await withPair(async ({ lab, cluster, guest }) => {
      configureRecovery(lab, guest.name, { vault, objectiveSeconds: 8 });
      await waitForNewPoints(cluster, guest.name, 1, waitTimeoutMs / 2);
      await writeNumber(lab, guest, "c", 1001);

      // A command that exits with an error rejects.
      await vault.runCommand("move", guest.name, "--reason", "repair", "--yes");
      // Far from the first number, so that the primary's activity log does not list this place.
      await writeNumber(lab, guest, "q", 9002);

      await vault.runCommand("failback", guest.name, "--yes");
      await writeNumber(lab, guest, "c", 1003);
      await cluster.waitUntilProtected(waitTimeoutMs / 2);
      await waitForNewPoints(cluster, guest.name, 1, waitTimeoutMs / 2);

      const disks = pairHosts.map((host) => readFileSync(present(guest.specs[host].disks[0], "a disk").path));
      const { directory } = await vault.read(guest.name, disks[0]?.length ?? 0);
      const newest = readFileSync(join(directory, "newest.raw"));
      expect(disks.map((disk) => newest.equals(disk))).toEqual([true, true]);
      for (const number of [1001, 9002, 1003]) {
        expect(newest.includes(` ${number}\n`)).toBe(true);
      }
    });
  },
  waitTimeoutMs,
);

test(
  "a guest resumes from a point with its memory, in a test and after the loss of its site",
  () =>
    withPair(
      async (pair) => {
        const { lab, cluster, guest } = pair;
        const remembered = await runInGuest(pair, "remember");
        expect(remembered).toMatch(/^[0-9a-f]{40} /);

        configureRecovery(lab, guest.name, { vault, objectiveSeconds: 8, memory: { everyMinutes: 1 } });
        await cluster.waitFor(
          "a point with the guest's memory",
          ([view]) =>
            pairHosts
              .flatMap((host) => view?.sides[host]?.recovery?.points ?? [])
              .some(({ hasMemory }) => hasMemory === true),
          waitTimeoutMs / 2,
        );
        await Promise.all(pairHosts.map((host) => cluster.powerOff(host)));

        const [listed] = JSON.parse(
          await vault.runCommand("points", guest.name, "-o", "json"),
        ) as ControlResults["points"];
        const point = present(
          listed?.points.find(({ hasMemory }) => hasMemory === true),
          "a point with memory",
        );
        const expected = [guest.name, "--point", String(point.number)] as const;
        // Only the message tells a guest that resumed from one that booted.
        const signs = {
          console: "",
          hasAgentResponded: false,
          portState: "none",
          hasPanicked: false,
          resetsCount: 0,
        } as const;
        const { message } = present(evaluateResume(signs, Infinity), "a verdict");
        expect(await vault.runCommand("test", ...expected)).toContain(message);

        await vault.runCommand("start", ...expected, "--reason", "power loss", "--yes", "--force-owner");
        const far = { execute: (_: "c", command: readonly string[]) => lab.execute("q", command) };
        expect(await queryGuest(far, guest, "recall", waitTimeoutMs / 2)).toBe(remembered);
        await vault.runCommand("stop", guest.name, "--force", "--yes");
      },
      { consumes: true },
    ),
  waitTimeoutMs,
);

/** Resolves when the number is on the guest's disk. Retries until the guest listens. */
async function writeNumber(lab: Lab, { address }: PlacedGuest, host: "c" | "q", number: number): Promise<void> {
  const dial = `exec 3<>/dev/tcp/${address}/${guestPorts.synced} || exit 0; echo ${number} >&3; timeout 20 head -n 1 <&3`;
  for (let response = ""; !response.startsWith(`${number} `);) {
    response = await lab.execute(host, ["timeout", "60", "bash", "-c", `{ ${dial}; exit 0; } 2>/dev/null`]);
    await sleep(200);
  }
}
