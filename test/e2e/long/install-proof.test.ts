/** `kubectl twinrun install` with an etcd that crashes, as the default one of 0.5.0 did, and its repair. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { kubectl, spawnTwinrun } from "../kubectl.ts";
import { type Platform, startPlatform } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const ETCD_ERROR =
  /Pod twinrun\/twinrun-etcd-\d-0 on \S+ fails .*cannot set .*skip-client-san-verification at the same time/;

describeOnCluster(import.meta.filename)("an installation proves itself", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-install-proof-"));
  let platform: Platform;

  async function run(...args: readonly string[]): Promise<{ status: number | null; output: string }> {
    const helm = present(requirePrograms(["helm"]).get("helm"), "helm");
    const child = spawnTwinrun(platform, args, { PATH: `${dirname(helm)}:${process.env["PATH"] ?? ""}` });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        output += text;
        log(text.trimEnd());
      });
    }
    await once(child, "close");
    return { status: child.exitCode, output };
  }

  function install(extraEnv: readonly object[]): ReturnType<typeof run> {
    const path = join(directory, "values.json");
    writeFileSync(path, JSON.stringify({ quorum: { etcd: { extraEnv } } }));
    return run("install", "--values", path);
  }

  beforeAll(async () => {
    platform = await startPlatform({ kinds: [], installChart: async () => {}, log });
  }, setUpMsMax);

  afterAll(async () => {
    rmSync(directory, { recursive: true });
    await (platform as Platform | undefined)?.stop();
  }, faultMsMax);

  test(
    "install fails before its timeout, and quotes etcd's error",
    async () => {
      const result = await install([{ name: "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION", value: "true" }]);
      expect(result).toEqual({ status: 1, output: expect.stringMatching(ETCD_ERROR) });
    },
    faultMsMax,
  );

  test(
    "doctor quotes it too",
    async () => {
      expect(await run("doctor")).toEqual({ status: 1, output: expect.stringMatching(ETCD_ERROR) });
    },
    faultMsMax,
  );

  test(
    "install without the variable repairs etcd, and ends with a failover that leaves nothing behind",
    async () => {
      expect(await install([])).toEqual({ status: 0, output: expect.stringMatching(/ok +Failover.*\n +ok +Read/) });
      const kinds = "protectedvms,guestpairs,virtualmachineinstances";
      expect(await kubectl(platform, "get", kinds, "--all-namespaces", "--output", "name")).toBe("");
    },
    2 * faultMsMax,
  );

  test(
    "another install does not repeat the failover",
    async () => {
      expect(await run("install")).toEqual({ status: 0, output: expect.not.stringContaining("Smoke test") });
    },
    faultMsMax,
  );
});
