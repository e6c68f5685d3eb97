/** A standby that could not load the VM's state is not reported as protection: its CPU differs, or its QEMU hangs. */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { type Cluster, createCluster } from "../../lab/cluster.ts";
import { isReadyOn, waitForGuest } from "../../lab/guest-health.ts";
import { createLab, type Lab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { startWitnesses, stopWitnesses, sumVerdicts, waitForReplies } from "../../lab/load.ts";
import { otherHost, placeGuest, type PairHost, type PlacedGuest } from "../../lab/placement.ts";

const TIMEOUT_MS = 120_000;
const CPU = "max,tsc-frequency=2099998000";

let lab: Lab;
let cluster: Cluster;
let guest: PlacedGuest;

function assignCpu(host: PairHost, cpu: string): void {
  const path = join(lab.diskDirectory(host), "etc/assignments.json");
  writeFileSync(`${path}.new`, readFileSync(path, "utf8").replace(/"-cpu",\s*"[^"]*"/, `"-cpu", "${cpu}"`));
  renameSync(`${path}.new`, path);
}

beforeAll(async () => {
  lab = await createLab({});
  const image = await provideImage("busybox", () => undefined);
  guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
  cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a" });
  assignCpu("a", CPU);
  assignCpu("b", CPU);
  cluster.start();
  await waitForGuest(guest, TIMEOUT_MS);
  await cluster.waitUntilProtected(TIMEOUT_MS);
}, 3 * TIMEOUT_MS);

afterAll(async () => {
  await lab.destroy();
});

async function expectNoLossDuring(action: () => Promise<unknown>): Promise<void> {
  const witnesses = startWitnesses(lab, guest, { connectionsCount: 2, thinkMs: 50, stallMs: TIMEOUT_MS });
  await waitForReplies(witnesses, 6, TIMEOUT_MS);
  await action();
  await waitForReplies(witnesses, 6, TIMEOUT_MS);
  expect(sumVerdicts(await stopWitnesses(witnesses))).toMatchObject({ survived: 2, lost: 0, broken: 0, wrong: 0 });
}

async function failOver(from: PairHost): Promise<void> {
  await cluster.killQemu(from, guest.name);
  await cluster.waitFor("the VM fails over", ([view]) => view?.primary === otherHost(from), TIMEOUT_MS);
}

describe("a standby's CPU", () => {
  async function restartStandby(cpu: string): Promise<void> {
    assignCpu("b", cpu);
    await cluster.waitFor("the agent has the change", ([view]) => view?.sides.b?.changePending === true, TIMEOUT_MS);
    await cluster.killQemu("b", guest.name);
    await cluster.waitFor("the standby is lost", ([view]) => view?.isProtected === false, TIMEOUT_MS);
  }

  test.each([
    ["max,tsc-frequency=2099999000", /TSC frequency is 2099998 kHz on the primary and 2099999 kHz on the standby/],
    ["Nehalem,tsc-frequency=2099998000", /CPU model is max .* on the primary and Nehalem .* on the standby/],
    [`${CPU},popcnt=off`, /only the primary has the CPU feature CPUID.1.ECX bit 23/],
  ])("%s is refused", async (cpu, message) => {
    await restartStandby(cpu);
    expect((await cluster.waitForWords("a", guest.name, message, TIMEOUT_MS)).isProtected).toBe(false);
  });

  test("that equals the primary's is accepted, and the failover loads", async () => {
    await restartStandby(CPU);
    await cluster.waitUntilProtected(TIMEOUT_MS);
    await expectNoLossDuring(() => failOver("a"));
  });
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

  test("is reported and replaced, and the next failover loads", () =>
    expectNoLossDuring(async () => {
      const message = /the standby cannot follow: its QEMU does not respond/;
      await failOver(await hangStandby((primary) => cluster.waitForWords(primary, guest.name, message, TIMEOUT_MS)));
    }));

  test("is not given the VM by a switchover that comes before the hang is detected", () =>
    expectNoLossDuring(async () => {
      const primary = await hangStandby(async (host) => {
        expect(await cluster.switchOver(host, guest.name)).toMatchObject({ accepted: true });
      });
      expect((await cluster.readGuest(guest.name)).primary).toBe(primary);
    }));

  test("in a failover is replaced, and the VM boots instead of staying down", async () => {
    const failed = await hangStandby((primary) => cluster.killQemu(primary, guest.name));
    await cluster.waitFor("the VM has booted", () => isReadyOn(guest, otherHost(failed)), TIMEOUT_MS);
    await expectNoLossDuring(() => cluster.waitUntilProtected(TIMEOUT_MS));
  });
});
