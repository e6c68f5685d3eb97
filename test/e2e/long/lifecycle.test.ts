/** The steps of `make demo CHAPTER=operations`. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { shutDownNode } from "../../lab/host-shutdown.ts";
import type { Check } from "../../demo/checks.ts";
import { withHostVault } from "../host-vault.ts";
import { twinrun } from "../kubectl.ts";
import { LifecycleSteps } from "../lifecycle-steps.ts";
import { type Platform, startPlatform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

function expectMet(checks: readonly Check[]): void {
  checks.forEach(({ description, observed }) => log(`${description}: ${observed}`));
  expect(checks.filter(({ isMet }) => !isMet)).toEqual([]);
}

describeOnCluster(import.meta.filename)("lifecycle", () => {
  let platform: Platform;
  let steps: LifecycleSteps;

  beforeAll(async () => {
    platform = await startPlatform({ kinds: ["busybox", "debian"], log });
    const { lab } = platform;
    steps = new LifecycleSteps({
      installation: platform,
      client: lab,
      apply: (object) => platform.apply(object),
      twinrun: async (line) => log(await twinrun(platform, ...line.split(" "), "--namespace", tenantNamespace)),
      setPower: (node, state) => (state === "on" ? lab.powerOn(node) : shutDownNode(lab, node)),
      announce: log,
      log,
    });
  }, setUpMsMax);

  afterAll(async () => {
    await (platform as Platform | undefined)?.stop();
  }, faultMsMax);

  test.each([
    ["a disk grows from 1 to 2 GiB with no reply lost, and the failover after it works", "growDisk"],
    ["a hung guest OS is reset", "resetHungGuest"],
    ["a stopped VM stays stopped when both nodes reboot", "stopAndRebootNodes"],
  ] as const)(
    "%s",
    async (_, step) => {
      expectMet(await steps[step]());
    },
    faultMsMax,
  );

  test(
    "a restored snapshot has the table that was dropped after it",
    async () => {
      expectMet(await withHostVault(platform, platform.lab.network.machineAddress, () => steps.restoreDroppedTable()));
    },
    2 * faultMsMax,
  );
});
