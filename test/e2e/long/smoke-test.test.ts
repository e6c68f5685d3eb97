/** `kubectl twinrun doctor --smoke-test` on a cluster without a registry, so its VM has to boot from Twinrun's own image. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { kubectl, spawnTwinrun } from "../kubectl.ts";
import { type Platform, sharePlatform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, log, setUpMsMax } from "../witness.ts";

const timeoutMs = 600_000;
const command = ["doctor", "--smoke-test", "--namespace", tenantNamespace, "--timeout", "4m"];

describeOnCluster(import.meta.filename)("the smoke test", () => {
  let platform: Platform;
  const list = async (kinds: string): Promise<string> =>
    (await kubectl(platform, "get", kinds, "--all-namespaces", "--output", "name")).trim();
  const listLeftovers = (): Promise<string> => list("protectedvms,guestpairs,virtualmachineinstances");

  beforeAll(async () => {
    platform = await sharePlatform({ store: "lease", log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, timeoutMs);

  test(
    "passes on nodes that report their probes, and leaves nothing",
    async () => {
      const child = spawnTwinrun(platform, [...command, "--output", "wide"]);
      child.stderr.pipe(process.stderr);
      const [output] = await Promise.all([text(child.stdout), once(child, "exit")]);
      log(output);
      expect(child.exitCode).toBe(0);
      expect(output.match(/ok +Shim:/g)).toHaveLength(3);
      for (const check of [
        "Protect",
        "Write",
        "Verify",
        "Failover",
        "Read",
        "ProtectAgain",
        "VerifyAgain",
        "Pause",
        "Resume",
        "Tracking",
        "Cleanup",
      ]) {
        expect(output).toMatch(new RegExp(`ok +${check}:`));
      }
      expect(await listLeftovers()).toBe("");
    },
    timeoutMs,
  );

  test.each([
    ["SIGINT", 130],
    ["SIGTERM", 1],
  ] as const)(
    "leaves nothing after %s",
    async (signal, status) => {
      const child = spawnTwinrun(platform, [...command, "--network", "lan"]);
      const exited = once(child, "exit");
      while (child.exitCode === null && (await list("virtualmachineinstances")) === "") {
        await sleep(500);
      }
      expect(child.kill(signal)).toBe(true);
      expect(await exited).toEqual([status, null]);
      expect(await listLeftovers()).toBe("");
    },
    timeoutMs,
  );
});
