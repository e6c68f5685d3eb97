/** Golden output of `slow` and `advise` against a fake API server. UPDATE=1 rewrites the files. */
import { afterAll, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parse } from "yaml";
import { textWith } from "../fixtures/messages.ts";
import { monitoring } from "../../src/api/monitoring.ts";
import { run } from "../../src/ui/cli/run.ts";
import { COMPLETE_COMMAND } from "../../src/ui/cli/commands/completion.ts";
import type { Terminal } from "../../src/ui/cli/shell/terminal.ts";
import { readPath } from "../../src/lib/json-merge.ts";
import { plainPalette } from "../../src/lib/colors.ts";
import { buildMonitoredShop } from "../fixtures/monitoring/monitored-vms.ts";
import { FakeApiServer } from "../fixtures/cluster/fake-api-server.ts";
import { buildCondition, buildVmView, healthyConditions, nowMs } from "../fixtures/ui/vm-views.ts";
import { expectGolden } from "./golden-text.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-slow-"));
const KUBECONFIG = join(directory, "kubeconfig");
const clock = jest.spyOn(Date, "now");
const shop = buildMonitoredShop(nowMs);
let api: FakeApiServer;

const sides = {
  primary: { node: "node-b", vmi: { namespace: "shop", name: "web" } },
  standby: { node: "node-c", vmi: { namespace: "shop", name: "web" } },
};
const putVm = (
  name: string,
  { spec = {}, status = {} }: { spec?: object; status?: object },
  conditions = healthyConditions,
): void => {
  api.put(
    buildVmView({ name, spec: { virtualMachineRef: { name }, ...spec }, status: { ...sides, ...status }, conditions }),
  );
};

beforeAll(async () => {
  // No token is sent without TLS.
  api = await FakeApiServer.open({ "": "anna" });
  const config = {
    "current-context": "it",
    contexts: [{ name: "it", context: { cluster: "it", user: "it", namespace: "shop" } }],
    clusters: [{ name: "it", cluster: { server: api.url.origin } }],
    users: [{ name: "it", user: {} }],
  };
  writeFileSync(KUBECONFIG, JSON.stringify(config));
});
afterAll(async () => {
  clock.mockRestore();
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  clock.mockReturnValue(nowMs);
  api.clear();
  for (const [name, parts] of Object.entries({ ...shop, plain: {} })) {
    putVm(name, parts);
  }
});

/** Returns stdout and stderr, with a non-zero exit status as the last line. */
async function type(line: string): Promise<string> {
  const lines: string[] = [];
  const print = (more: readonly string[] | string): void => void lines.push(...[more].flat());
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print, log: print } as unknown as Terminal;
  const signal = new AbortController().signal;
  const status = await run(line.split(" "), { terminal, environment: { KUBECONFIG }, ownVersion: "1.0.0", signal });
  return [...lines, ...(status === 0 ? [] : [`exit status ${status}`])].join("\n");
}

async function expectSession(name: string, lines: readonly string[]): Promise<void> {
  const texts = await Promise.all(lines.map(async (line) => `$ kubectl twinrun ${line}\n${await type(line)}`));
  expectGolden(name, [texts.join("\n\n")]);
}

test("slow", async () => {
  const names = ["orders-db", "web", "cache", "mail", "plain", "nobody", "-n empty", "-A --no-headers"];
  await expectSession("slow", ["slow", ...names.map((name) => `slow ${name}`)]);
});

test("advise", async () => {
  await expectSession("advise", ["advise -A", "advise plain"]);
});

test("programs get the same as JSON and YAML", async () => {
  const all = JSON.parse(await type("slow -A -o json")) as { services: { protectedVm: string }[] };
  expect(all.services.map(({ protectedVm }) => protectedVm)).toEqual(["mail", "orders-db", "web", "cache"]);
  expect(parse(await type("slow orders-db -o yaml"))).toMatchObject({ state: "Slow", slowdown: { causes: ["Disk"] } });
  expect(JSON.parse(await type("advise cache -o json"))).toMatchObject({
    advice: [{ namespace: "shop", protectedVm: "cache", verdict: "tooEarly", missingDaysCount: 9 }],
  });
});

test("the lines that a guest without probes is offered are a spec that the API takes", async () => {
  const [, lines = ""] = (await type("slow plain")).split("\n\n");
  expect(monitoring.parse(readPath(parse(lines), "spec", "monitoring")).probes).toHaveLength(1);
});

test("steady metrics may be minutes old; older ones are stale, and yield no remedy", async () => {
  clock.mockReturnValue(nowMs + 10 * 60_000);
  expect(await type("slow cache")).toEqual(textWith("10m"));
  clock.mockReturnValue(nowMs + 60 * 60_000);
  const output = await type("slow orders-db");
  expect(output).toEqual(textWith("Stale", "orders-db", "60m"));
  expect(output).not.toContain("switchover");
  expect(await type("slow")).toEqual(textWith("Stale"));
});

test("a cycle that nothing leads to is drawn, and each dependency once", async () => {
  api.clear();
  const dependOn = (...names: string[]) => ({
    spec: { monitoring: { ...shop.cache.spec.monitoring, dependsOn: names.map((protectedVm) => ({ protectedVm })) } },
  });
  putVm("a", dependOn("b", "c", "b"));
  putVm("b", dependOn("c"));
  putVm("c", dependOn("a", "plain"));
  putVm("plain", {});
  await expectSession("slow-cycle", ["slow c"]);
  expect((await type("slow")).match(/[├└]─/g)).toHaveLength(5);
});

test("a dependency is not reported as missing to a user who cannot list VMs", async () => {
  api.admit = ({ path }) => (/protectedvms(\?|$)/.test(path) ? "no lists" : undefined);
  expect(await type("slow web")).toMatch(/├─ orders-db +281 ms +Slow/);
});

test("status text cannot inject terminal escape sequences", async () => {
  const escaped = JSON.stringify(shop["orders-db"]).replaceAll(/node-[bc]|switchover/g, "$&\\u001b[2J");
  putVm("orders-db", JSON.parse(escaped) as object);
  const output = (await Promise.all(["slow", "slow orders-db", "describe orders-db"].map(type))).join();
  expect([output.includes("node-b[2J"), output.includes("\u001b")]).toEqual([true, false]);
});

test("describe has the sentence and the condition, and a slow guest is ready all the same", async () => {
  putVm("web", shop.web, [...healthyConditions, buildCondition("ObjectiveMet", "False", "Slow", "web is slow")]);
  expect(await type("describe web")).toMatch(/Services:\n {2}Slow: web is slow: 354 ms[^]*ObjectiveMet +False/);
  expect(await type("status web")).toMatch(/web +True +Protected .* Slow /);
});

test.each(["slow", "advise"])("%s completes the names of guests, and takes one", async (command) => {
  expect(await type(`${COMPLETE_COMMAND} ${command} ord`)).toContain("orders-db");
  expect(await type(`${command} web cache`)).toMatch(/exit status 2$/);
});
