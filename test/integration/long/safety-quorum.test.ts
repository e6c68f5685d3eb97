/** The VM has run alone on B. Then B loses power, and the quorum returns with an empty store or with an old backup. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { type Problem } from "../../lab/cluster.ts";
import { pairHosts, type PairHost } from "../../lab/placement.ts";
import { backUpQuorum, forceOwnerOnHost, recordLost, replaceQuorumStore } from "../../lab/quorum-store.ts";
import { patienceMs, type Story, tellOfGuest, waitUntilOn } from "../guest-story.ts";

const conflict: Problem = { type: "InSync", reason: "GenerationConflict", names: ["term 1", "term 2", "force-owner"] };
const [ON_B, ON_A] = [1002, 1003];

/** Returns whether the VM replies that the number is on its disk. */
async function tryWrite({ lab, guest }: Story, number: number): Promise<boolean> {
  const request = `exec 3<>/dev/tcp/${guest.address}/7000 && echo ${number} >&3 && head -n 1 <&3`;
  const reply = await lab.execute("c", ["timeout", "3", "bash", "-c", request]).catch(() => "");
  return reply.startsWith(`${number} `);
}

async function write(story: Story, number: number): Promise<void> {
  const deadlineMs = Date.now() + patienceMs;
  while (!(await tryWrite(story, number))) {
    expect(Date.now()).toBeLessThan(deadlineMs);
    await sleep(300);
  }
}

const listHostsWith = ({ guest }: Story, number: number): PairHost[] =>
  pairHosts.filter((host) =>
    readFileSync(present(guest.specs[host].disks[0], "a disk").path).includes(`0 ${number}\n`),
  );

async function loseStoreAfterFailover(story: Story, store: "empty" | "backup"): Promise<void> {
  const { cluster } = story;
  const backup = backUpQuorum(cluster);
  await cluster.powerOff("a");
  await write(story, ON_B);
  await cluster.powerOff("b");
  await replaceQuorumStore(cluster, store === "backup" ? backup : undefined);
}

async function select(story: Story, host: PairHost): Promise<void> {
  await forceOwnerOnHost(story.cluster, host, story.guest.name, patienceMs);
  await waitUntilOn(story, host);
  await write(story, 1);
}

test(
  "with an empty store neither replica starts until a user selects one",
  () =>
    tellOfGuest({}, async (story) => {
      const { cluster, guest } = story;
      await loseStoreAfterFailover(story, "empty");
      for (const host of pairHosts) {
        cluster.powerOn(host);
        const { sides } = await cluster.waitForProblem(host, guest.name, recordLost, patienceMs);
        expect(sides[host]?.qemu).toBeNull();
      }
      await select(story, "b");
      expect(listHostsWith(story, ON_B)).toEqual(["a", "b"]);
    }),
  4 * patienceMs,
);

test.each([
  ["FaultTolerant", "b", ON_B, ON_A],
  ["HighAvailability", "a", ON_A, ON_B],
] as const)(
  "%s: after a restore both histories survive until a user selects %s",
  (mode, host, retained, discarded) =>
    tellOfGuest({ mode }, async (story) => {
      const { cluster, guest } = story;
      await loseStoreAfterFailover(story, "backup");
      cluster.powerOn("a");
      await write(story, ON_A);
      cluster.powerOn("b");
      await cluster.waitForProblem("b", guest.name, recordLost, patienceMs);
      await cluster.waitForProblem("a", guest.name, conflict, patienceMs);
      expect(await tryWrite(story, 2)).toBe(false);
      expect([listHostsWith(story, ON_A), listHostsWith(story, ON_B)]).toEqual([["a"], ["b"]]);
      await select(story, host);
      expect([listHostsWith(story, retained), listHostsWith(story, discarded)]).toEqual([["a", "b"], []]);
    }),
  4 * patienceMs,
);
