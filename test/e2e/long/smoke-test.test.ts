/** Interruptions of `kubectl twinrun doctor --smoke-test`. The acceptance suite has a complete run. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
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
    platform = await sharePlatform({ log });
  }, setUpMsMax);

  afterAll(async () => {
    await platform.stop();
  }, timeoutMs);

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
