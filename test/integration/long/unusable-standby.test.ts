/** A standby that could not load the VM's state is not reported as protection: its CPU differs, or its QEMU hangs. */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import type { Cluster } from "../../lab/cluster.ts";
import { isReadyOn } from "../../lab/guest-health.ts";
import type { Lab } from "../../lab/hosts.ts";
import { otherHost, type PairHost, type PlacedGuest } from "../../lab/placement.ts";
import { countBoots, expectUnnoticed } from "../guest-scenario.ts";
import { writeNumber } from "../numbered-writes.ts";
import { sharePair } from "../shared-pair.ts";

const TIMEOUT_MS = 120_000;
const CPU = "max,tsc-frequency=2099998000";

let lab: Lab;
let cluster: Cluster;
let guest: PlacedGuest;

const withPair = sharePair({
  prepare: (scenario) => {
    ({ lab, cluster, guest } = scenario);
    assignCpu("a", CPU);
    assignCpu("b", CPU);
  },
});

function assignCpu(host: PairHost, cpu: string): void {
  const path = join(lab.diskDirectory(host), "etc/assignments.json");
  writeFileSync(`${path}.new`, readFileSync(path, "utf8").replace(/"-cpu",\s*"[^"]*"/, `"-cpu", "${cpu}"`));
  renameSync(`${path}.new`, path);
}

const expectNoLossDuring = (action: () => Promise<unknown>): Promise<void> =>
  expectUnnoticed({ lab, cluster, guest }, action, { thinkMs: 50, stallMs: TIMEOUT_MS });

async function failOver(from: PairHost): Promise<void> {
  await cluster.killQemu(from, guest.name);
  await cluster.waitFor("the VM fails over", ([view]) => view?.primary === otherHost(from), TIMEOUT_MS);
}

describe("a standby's CPU", () => {
  async function restartStandby(host: PairHost, cpu: string): Promise<void> {
    assignCpu(host, cpu);
    await cluster.waitFor(
      "the agent has the change",
      ([view]) => view?.sides[host]?.changePending === true,
      TIMEOUT_MS,
    );
    await cluster.killQemu(host, guest.name);
    await cluster.waitFor("the standby is lost", ([view]) => view?.isProtected === false, TIMEOUT_MS);
  }

  test.each([
    ["max,tsc-frequency=2099999000", ["2099998", "2099999"]],
    ["Nehalem,tsc-frequency=2099998000", ["max", "Nehalem"]],
    [`${CPU},popcnt=off`, ["CPUID.1.ECX", "23"]],
  ])("%s is refused, and the primary's is accepted", (cpu, names) =>
    withPair(async ({ primary, standby }) => {
      await restartStandby(standby, cpu);
      const refused = await cluster.waitForProblem(primary, guest.name, { type: "InSync", names }, TIMEOUT_MS);
      expect(refused.isProtected).toBe(false);
      await restartStandby(standby, CPU);
      await cluster.waitUntilProtected(TIMEOUT_MS);
    }),
  );

  test("that equals the primary's loads the state in a failover", () =>
    withPair(({ primary }) => expectNoLossDuring(() => failOver(primary))));
});

describe("a standby whose QEMU hangs", () => {
  /** Calls `meanwhile` with the primary's host, then waits until the VM is protected without the QEMU that hung. */
  async function hangStandby(meanwhile: (primary: PairHost) => Promise<unknown>): Promise<PairHost> {
    const [before] = await cluster.waitUntilProtected(TIMEOUT_MS);
    const primary = present(before?.primary, "a primary");
    const { pid } = present(before?.sides[otherHost(primary)]?.qemu, "the standby's QEMU");
    process.kill(pid, "SIGSTOP");
    await meanwhile(primary);
    await cluster.waitFor(
      "the QEMU is replaced",
      ([view]) => view?.isProtected === true && view.sides[otherHost(primary)]?.qemu?.pid !== pid,
      TIMEOUT_MS,
    );
    return primary;
  }

  test("[standby-qemu-hangs] is reported and replaced, and the next failover loads", () =>
    withPair(() =>
      expectNoLossDuring(async () => {
        const problem = { type: "InSync", reason: "Unprotected", names: ["QEMU"] } as const;
        await failOver(
          await hangStandby((primary) => cluster.waitForProblem(primary, guest.name, problem, TIMEOUT_MS)),
        );
      }),
    ));

  test("is not given the VM by a switchover that comes before the hang is detected", () =>
    withPair(() =>
      expectNoLossDuring(async () => {
        const primary = await hangStandby(async (host) => {
          expect(await cluster.switchOver(host, guest.name)).toMatchObject({ accepted: true });
        });
        expect((await cluster.readGuest(guest.name)).primary).toBe(primary);
      }),
    ));

  test("[hung-standby-boots] in a failover is replaced, and the VM boots instead of staying down", () =>
    withPair(async () => {
      const bootsCount = countBoots(guest);
      await writeNumber({ lab, cluster, guest }, 1001);
      const failed = await hangStandby((primary) => cluster.killQemu(primary, guest.name));
      await cluster.waitFor(
        "the VM has booted",
        () => countBoots(guest) > bootsCount && isReadyOn(guest, otherHost(failed)),
        TIMEOUT_MS,
      );
      expect(readFileSync(present(guest.specs[otherHost(failed)].disks[0], "a disk").path).includes("0 1001\n")).toBe(
        true,
      );
      await expectNoLossDuring(() => cluster.waitUntilProtected(TIMEOUT_MS));
    }));
});
