/** `make e2e CLUSTER=existing` on the lab, with ten switchovers and back. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { allCases } from "../../acceptance/catalog.ts";
import { calledRoutes } from "../../acceptance/routes.ts";
import { configureSuite, listReachedRoutes, startAcceptanceLab } from "../acceptance-lab.ts";
import { kubectl } from "../kubectl.ts";
import { type Platform, tenantNamespace } from "../platform.ts";
import { describeOnCluster, faultMsMax, log, setUpMsMax } from "../witness.ts";

const runMsMax = 4 * faultMsMax;

describeOnCluster(import.meta.filename)("the acceptance suite", () => {
  let platform: Platform;
  let output = "";

  beforeAll(async () => {
    platform = await startAcceptanceLab(log);
    const env = { ...process.env, ...configureSuite(platform), SWITCHOVERS: "10", CASES: "", KEEP: "" };
    const main = join(import.meta.dirname, "../../acceptance/main.ts");
    const child = spawn(process.execPath, [main], { env, stdio: ["ignore", "pipe", "inherit"], timeout: runMsMax });
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      process.stderr.write(text);
    });
    await once(child, "close");
  }, setUpMsMax + runMsMax);

  afterAll(() => (platform as Platform | undefined)?.stop(), faultMsMax);

  test.each(allCases)("$name: $description", ({ name }) => {
    expect(new RegExp(`^ {2}${name} +(.*)`, "m").exec(output.split("\nCases\n")[1] ?? "")?.[1]).toMatch(/^passed/);
  });

  test("doctor has a probe result from every node", () => {
    expect(output.match(/ok +Shim:/g)).toHaveLength(3);
  });

  test("reaches every KubeVirt and CDI route that Twinrun calls", () => {
    expect(listReachedRoutes(platform.lab.plane.auditLogPath)).toEqual(calledRoutes);
  });

  test(
    "leaves no VM or volume",
    async () => {
      expect(
        await kubectl(platform, "get", "protectedvms,vm,vmi,datavolumes,pvc", "-n", tenantNamespace, "-o", "name"),
      ).toBe("");
    },
    faultMsMax,
  );
});
