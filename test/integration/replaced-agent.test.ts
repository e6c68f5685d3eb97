/**
 * Replacement of an agent and its engines, as in an upgrade. QEMU outlives them: a standby QEMU keeps waiting, and its
 * next engine needs only the changes made meanwhile.
 */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { ENGINE_MARKER } from "../../src/agent/engine-process.ts";
import { listEnvironments } from "../../src/platform/linux/linux-process.ts";
import { present } from "../../src/lib/assert.ts";
import type { FoundGuest } from "../../src/replication/core/assignment.ts";
import { until } from "../fixtures/replication/agent-host.ts";
import { compareMemory } from "../lab/memory-comparison.ts";
import type { PairHost, PlacedGuest } from "../lab/placement.ts";
import { readResyncs } from "../lab/resyncs.ts";
import {
  runInGuest,
  countBoots,
  waitTimeoutMs,
  type Scenario,
  expectUnnoticed,
  waitUntilOn,
} from "./guest-scenario.ts";
import { type Pair, sharePair, type PairOptions } from "./shared-pair.ts";

const withPair = sharePair({ options: { vcpuCount: 2, secondMonitor: true } });
const checksums = new WeakMap<PlacedGuest, string>();

/** Clients notice nothing of `body`, and the guest neither boots nor loses what is in its memory. */
function expectSurvival(body: (pair: Pair) => Promise<void>, options?: PairOptions): Promise<void> {
  return withPair(async (pair) => {
    const remembered = checksums.get(pair.guest) ?? (await runInGuest(pair, "remember"));
    checksums.set(pair.guest, remembered);
    await expectUnnoticed(pair, () => body(pair));
    expect(await runInGuest(pair, "recall")).toBe(remembered);
    expect(countBoots(pair.guest)).toBe(1);
  }, options);
}

async function findQemu({ cluster, guest }: Scenario, host: PairHost): Promise<Pick<FoundGuest, "pid" | "startTime">> {
  const { sides } = await cluster.readGuest(guest.name);
  const { pid, startTime } = present(sides[host]?.qemu, `a QEMU on host ${host}`);
  return { pid, startTime };
}

test(
  "a standby keeps its QEMU, resyncs incrementally after a graceful stop and all its memory after a crash, and takes over",
  async () => {
    await expectSurvival(async (scenario) => {
      const { lab, cluster, guest, primary, standby } = scenario;
      const waiting = await findQemu(scenario, standby);

      await cluster.agents[standby].stop();
      cluster.startAgent(standby);
      await cluster.waitUntilProtected(waitTimeoutMs);
      expect(await findQemu(scenario, standby)).toEqual(waiting);
      expect(readResyncs(lab, primary).at(-1)).toMatchObject({ ram: "delta", disks: "delta" });
      expect((await compareMemory(cluster, guest.name)).differing).toEqual([]);

      cluster.killAgent(standby);
      await cluster.waitFor("the standby is missed", ([view]) => view?.isProtected === false, waitTimeoutMs);
      await cluster.waitUntilProtected(waitTimeoutMs);
      expect(await findQemu(scenario, standby)).toEqual(waiting);
      expect(readResyncs(lab, primary).at(-1)).toMatchObject({ ram: "full", disks: "changes" });

      // Now the primary: the guest resumes in the QEMU that has waited throughout.
      await cluster.agents[primary].stop();
      cluster.startAgent(primary);
      await waitUntilOn(scenario, standby);
      expect(await findQemu(scenario, standby)).toEqual(waiting);
    });
  },
  2 * waitTimeoutMs,
);

test(
  "a standby whose agent is stopped in the middle of a hand-over takes the guest first",
  async () => {
    await expectSurvival(async (scenario) => {
      const { cluster, primary, standby } = scenario;
      const quorum = present(cluster.quorum.pid, "the quorum's process");
      process.kill(quorum, "SIGSTOP");
      const first = cluster.agents[primary].stop();
      // Long enough for the last epoch; the hand-over then waits for nothing but the quorum.
      await cluster.waitFor(
        "the primary hands over",
        ([view]) => view?.sides[primary]?.report?.state === "handingOver",
        waitTimeoutMs,
      );
      await sleep(1_000);
      const second = cluster.agents[standby].stop();
      await sleep(1_000);
      process.kill(quorum, "SIGCONT");
      await first;
      cluster.startAgent(primary);
      await second;
      cluster.startAgent(standby);
      await cluster.waitUntilProtected(waitTimeoutMs);
    });
  },
  2 * waitTimeoutMs,
);

/** Returns the pid of the engine that the successor has started ahead. */
async function replaceWithSuccessor({ lab, cluster, guest }: Scenario, host: PairHost): Promise<number | undefined> {
  const before = (await cluster.readGuest(guest.name)).sides[host]?.enginePid;
  const marker = `${ENGINE_MARKER}=${lab.runDirectory(host)}/${guest.name}`;
  let spare: number | undefined;
  await cluster.replaceAgent(host, async () => {
    const listEngines = () =>
      listEnvironments((entries) => entries.includes(marker)).map(({ identity }) => identity.pid);
    spare = await until("the successor has an engine", () => listEngines().find((pid) => pid !== before));
    expect(await cluster.readGuest(guest.name)).toMatchObject({
      isProtected: true,
      sides: { [host]: { enginePid: before } },
    });
  });
  await cluster.waitUntilProtected(waitTimeoutMs);
  return spare;
}

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "successors continue with the engines that they started ahead, and a guest in %s stays in its QEMUs",
  async (mode) => {
    await expectSurvival(
      async (scenario) => {
        const { lab, cluster, guest, primary, standby } = scenario;
        const qemus = [await findQemu(scenario, primary), await findQemu(scenario, standby)];
        for (const host of [standby, primary]) {
          const spare = await replaceWithSuccessor(scenario, host);
          expect(await cluster.readGuest(guest.name)).toMatchObject({
            primary,
            sides: { [host]: { enginePid: spare } },
          });
        }
        expect([await findQemu(scenario, primary), await findQemu(scenario, standby)]).toEqual(qemus);
        expect(
          readResyncs(lab, primary)
            .map(({ disks }) => disks)
            .slice(-2),
        ).toEqual(["delta", "changes"]);

        // Without a successor the guest is handed over, and continues with what these engines have copied.
        await cluster.agents[primary].stop();
        cluster.startAgent(primary);
        await waitUntilOn(scenario, standby);
      },
      { mode },
    );
  },
  2 * waitTimeoutMs,
);

test.each([
  ["FaultTolerant", 7600],
  ["HighAvailability", 7601],
] as const)(
  "a guest in %s stays where it runs when its links change, also if the primary learns of it first",
  async (mode, port) => {
    await expectSurvival(
      async ({ cluster, guest, primary, standby }) => {
        const running = (await cluster.readGuest(guest.name)).sides[primary];
        cluster.reassign(guest.name, { checkpoint: {}, port }, [primary]);
        await cluster.waitFor(
          "a new engine runs the guest",
          ([view]) => view?.report?.state === "alone" && view.sides[primary]?.enginePid !== running?.enginePid,
          waitTimeoutMs,
        );
        cluster.reassign(guest.name, { checkpoint: {}, port }, [standby]);
        const [view] = await cluster.waitUntilProtected(waitTimeoutMs);
        expect(view).toMatchObject({ primary, sides: { [primary]: { qemu: { pid: running?.qemu?.pid } } } });
      },
      { mode },
    );
  },
  2 * waitTimeoutMs,
);
