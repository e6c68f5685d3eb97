/** CLI and console views of a status written by the real reconciler, for a tenant who may not read Nodes. */
import { afterAll, beforeAll, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { maskVm } from "../../../src/cluster/core/objects/operator-outage.ts";
import type { ProtectedVmView } from "../../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../../src/lib/assert.ts";
import { plainPalette } from "../../../src/lib/colors.ts";
import { run } from "../../../src/ui/cli/run.ts";
import type { Terminal } from "../../../src/ui/cli/shell/terminal.ts";
import { listRoleHistory, measureProtected } from "../../../src/ui/core/lanes.ts";
import { summarizeProtection } from "../../../src/ui/core/protection-summary.ts";
import { summarizeVms } from "../../../src/ui/core/recovery-table.ts";
import { FakeApiServer } from "../../fixtures/cluster/fake-api-server.ts";
import { buildOperatorLease } from "../../fixtures/cluster/operator-lease.ts";
import { waitToSee } from "../../fixtures/monitoring/web-receiver.ts";
import { OperatorScenario } from "../../scenario/scenario.ts";

jest.setTimeout(120_000);
const HOUR_MS = 3_600_000;
const BOTH_OFF = "power node-a off; power node-b off";
const directory = mkdtempSync(join(tmpdir(), "twinrun-state-"));
const kubeconfig = join(directory, "config");
let api: FakeApiServer;
/** The operator died together with both nodes, so the stored status still says Protected. */
let abandoned: ProtectedVmView;

async function simulate(commands: string): Promise<ProtectedVmView> {
  const scenario = new OperatorScenario();
  await scenario.run(
    `node node-a; node node-b; apply db nodes=node-a,node-b; wait 10; ${commands}`.replaceAll(";", "\n"),
  );
  return present(scenario.listProtectedVms()[0], "the ProtectedVM") as ProtectedVmView;
}

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "tenant" });
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", user: "tenant", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "tenant", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
  abandoned = await simulate(`operator off; ${BOTH_OFF}; wait 100`);
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  api.clear();
  api.forbidden.add("nodes").add("guestpairs");
});

async function twinrun(line: string, lines: string[] = [], signal = new AbortController().signal): Promise<string> {
  const print = (more: readonly string[]): void => void lines.push(...more);
  const log = (text: string): void => void lines.push(text);
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print, log, showProgress: log } as Terminal;
  await run(line.split(" "), { terminal, environment: { KUBECONFIG: kubeconfig }, ownVersion: "0.2.0", signal });
  return lines.join("\n");
}

/** READY, REASON and STATE. */
async function readState(): Promise<string> {
  const cells = (await twinrun("status")).split("\n").at(-1)?.split(/ +/) ?? [];
  return [cells[1], cells[2], cells.at(-1)].join(" ");
}

test.each([
  ["wait 1", "True Protected", "Protected"],
  [`${BOTH_OFF}; wait 6`, "Unknown NotReported", "Unknown"],
  [`${BOTH_OFF}; wait 80`, "False Stalled", "Down"],
  ["power node-b off; wait 80", "False Unprotected", "Unprotected"],
  ["shutdown node-a; wait 3", "False NotRunning", "Stopped"],
  ["mute node-a; skip 300; wait 5", "Unknown NotReported", "Unknown"],
])("after `%s` Ready is %s and the state is %s", async (commands, ready, state) => {
  const vm = await simulate(commands);
  api.put(vm, buildOperatorLease(0));
  expect(await readState()).toBe(`${ready} ${state}`);
  expect(summarizeProtection(vm).word).toBe(state);
});

test("no command repeats the status of a dead operator", async () => {
  api.put(abandoned, buildOperatorLease(HOUR_MS));
  const lines = ["status -o json", "describe db", "doctor db", "faults"];
  const [state, json, described, doctor, faults] = await Promise.all([
    readState(),
    ...lines.map((line) => twinrun(line)),
  ]);
  expect(state).toBe("Unknown OperatorUnavailable Unknown");
  expect(json).toContain("OperatorUnavailable");
  expect(json).not.toContain('"True"');
  expect(described).toMatch(/State: +Unknown/);
  expect(doctor).toContain("OperatorLease");
  expect(faults).toContain("twinrun-operator");
});

test("a Lease that is renewed counts whatever the clocks say, in the namespace that the status names", async () => {
  const vm: ProtectedVmView = { ...abandoned, status: { ...abandoned.status, operatorNamespace: "elsewhere" } };
  api.put(vm);
  api.admit = () => {
    api.put(buildOperatorLease(HOUR_MS, "elsewhere"));
    return undefined;
  };
  expect(await readState()).toBe("True Protected Protected");
});

test("a Lease that cannot be read means Unknown, except with an operator of version 0.1", async () => {
  api.put(abandoned);
  api.forbidden.add("leases");
  expect(await readState()).toBe("Unknown OperatorUnavailable Unknown");
  const old: ProtectedVmView = { ...abandoned, status: { ...abandoned.status, operatorNamespace: undefined } };
  api.put(old);
  expect(await readState()).toBe("True Protected Protected");
});

test("status --watch notices the loss of the operator, although no ProtectedVM changes", async () => {
  api.put(abandoned, buildOperatorLease(0));
  const lines: string[] = [];
  const stop = new AbortController();
  const watching = twinrun("status --watch --no-headers", lines, stop.signal);
  await waitToSee("the first row is printed", () => lines[0]);
  api.remove(buildOperatorLease(0));
  await waitToSee("a warning and another row are printed", () => lines[2]);
  stop.abort();
  await watching;
  expect([lines[0], lines[2]].map((line) => line?.split(" ").at(-1))).toEqual(["Protected", "Unknown"]);
});

test("the time without an operator counts neither as protected nor as within the RPO", () => {
  const [at, since] = ["2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z"];
  const disasterRecovery = { policy: "far", objectiveSeconds: 60, countedSince: at };
  const status = { history: [{ at, ready: true, says: "protected" }], disasterRecovery };
  const vm = maskVm({ ...abandoned, status }, { since, message: "no operator" });
  const nowMs = Date.parse(since) + HOUR_MS;
  expect(measureProtected(listRoleHistory(vm), { fromMs: Date.parse(at), toMs: nowMs })).toBe(50);
  expect(summarizeVms([vm], { nowMs })[0]?.summary).toMatchObject({ metMs: HOUR_MS, unknownMs: HOUR_MS });
});
