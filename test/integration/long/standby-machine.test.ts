/** A standby whose machine has the primary's devices, but differs in a way that only a load shows; and one with a newer QEMU. */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "@jest/globals";
import { present } from "../../../src/lib/assert.ts";
import { provideQemuBuilds } from "../../fixtures/replication/guest-qemu.ts";
import type { PairHost } from "../../lab/placement.ts";
import {
  countBoots,
  expectUnnoticed,
  runGuestScenario,
  type Scenario,
  waitTimeoutMs,
  waitUntilOn,
} from "../guest-scenario.ts";

const TIMEOUT_MS = 600_000;
const options = { kubevirtDevices: true } as const;
const newest = present((await provideQemuBuilds()).at(-1), "a QEMU");

type Edit = readonly [from: string | RegExp, to: string];
const OTHER_ADDRESS: Edit = ["chassis=2,addr=2.1", "chassis=2,addr=9.0"];
const OTHER_PROPERTY: Edit = ["chassis=2,addr=2.1", "chassis=2,addr=2.1,hotplug=off"];
const undo = ([from, to]: Edit): Edit => [to, String(from)];

function assign({ lab }: Scenario, host: PairHost, ...edits: readonly Edit[]): void {
  const path = join(lab.diskDirectory(host), "etc/assignments.json");
  const before = readFileSync(path, "utf8");
  const after = edits.reduce((text, [from, to]) => text.replace(from, to), before);
  expect(after).not.toBe(before);
  writeFileSync(`${path}.new`, after);
  renameSync(`${path}.new`, path);
}

async function restartStandby(scenario: Scenario, host: PairHost, edit: Edit): Promise<void> {
  const { cluster, guest } = scenario;
  assign(scenario, host, edit);
  await cluster.waitFor("the change is read", ([view]) => view?.sides[host]?.changePending === true, waitTimeoutMs);
  await cluster.killQemu(host, guest.name);
  await cluster.waitFor("the standby is lost", ([view]) => view?.isProtected === false, waitTimeoutMs);
}

test(
  "a standby that cannot load the state is never in sync, and no switchover is accepted",
  () =>
    runGuestScenario({ options }, (scenario) =>
      expectUnnoticed(scenario, async () => {
        const { cluster, guest } = scenario;
        for (const [edit, error] of [
          [OTHER_ADDRESS, "0000:00:02.1"],
          [OTHER_PROPERTY, "Bad config data"],
        ] as const) {
          await restartStandby(scenario, "b", edit);
          const sinceMs = Date.now();
          const problem = { type: "InSync", reason: "Unprotected", names: ["cannot load", error] } as const;
          await cluster.waitForProblem("a", guest.name, problem, waitTimeoutMs);
          await cluster.waitForProblem("b", guest.name, problem, waitTimeoutMs);
          expect(await cluster.switchOver("a", guest.name)).toMatchObject({ accepted: false });
          expect(cluster.listTransitions(guest.name, sinceMs).map(({ to }) => to)).not.toContain("protected");
          await restartStandby(scenario, "b", undo(edit));
          await cluster.waitUntilProtected(waitTimeoutMs);
        }
      }),
    ),
  TIMEOUT_MS,
);

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "without the load check, a switchover of a %s VM fails, and the VM continues where it was",
  (mode) =>
    runGuestScenario(
      {
        mode,
        options,
        environment: { TWINRUN_SKIP_LOAD_CHECK: "1" },
        prepare: (scenario) => assign(scenario, "b", OTHER_PROPERTY),
      },
      (scenario) =>
        expectUnnoticed(scenario, async () => {
          const { cluster, guest } = scenario;
          expect(await cluster.switchOver("a", guest.name)).toMatchObject({ accepted: true });
          await cluster.waitForProblem("a", guest.name, { type: "InSync", names: ["device state"] }, waitTimeoutMs);
          const [view] = await cluster.waitUntilProtected(waitTimeoutMs);
          expect(view).toMatchObject({ primary: "a", report: { term: 1 } });
          expect(countBoots(guest)).toBe(1);
        }),
    ),
  TIMEOUT_MS,
);

test.each(["FaultTolerant", "HighAvailability"] as const)(
  "a %s VM moves to a newer QEMU, and not back",
  (mode) =>
    runGuestScenario(
      {
        mode,
        options,
        prepare: (scenario) => {
          for (const host of ["a", "b"] as const) {
            // The emulated CPU `max` gains features with each QEMU.
            assign(scenario, host, ['"q35,', '"pc-q35-7.2,'], ['"max"', '"Nehalem"']);
          }
        },
      },
      (scenario) =>
        expectUnnoticed(scenario, async () => {
          const { cluster, guest } = scenario;
          const upgrade: Edit = ['"qemu-system-x86_64"', JSON.stringify(newest.binary)];
          await restartStandby(scenario, "b", upgrade);
          await cluster.waitUntilProtected(waitTimeoutMs);
          expect(await cluster.switchOver("a", guest.name)).toMatchObject({ accepted: true });
          await cluster.waitForProblem("b", guest.name, { type: "InSync", names: ["older QEMU"] }, waitTimeoutMs);
          await restartStandby(scenario, "a", upgrade);
          await cluster.waitUntilProtected(waitTimeoutMs);
          expect(await cluster.switchOver("b", guest.name)).toMatchObject({ accepted: true });
          await waitUntilOn(scenario, "a");
          expect(countBoots(guest)).toBe(1);
        }),
    ),
  TIMEOUT_MS,
);
