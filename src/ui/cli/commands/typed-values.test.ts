/** Amounts and times in whole commands, against a fake API server. */
import { afterAll, beforeAll, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildSampleCluster, changeSample, findSample } from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { readPath } from "../../../lib/json-merge.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-typed-"));
const kubeconfig = join(directory, "config");
let api: FakeApiServer;

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "alice" });
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", user: "alice", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
    users: [{ name: "alice", user: {} }],
  };
  writeFileSync(kubeconfig, JSON.stringify(config));
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});
beforeEach(() => {
  api.clear();
  api.put(...buildSampleCluster({ nowMs: Date.now() }));
  const points = [9, 8, 7].map((number) => ({ number, at: `2026-01-31T0${number}:00:00Z`, kind: "Crash", bytes: 1 }));
  changeSample(api, "ProtectedVM", "web", {
    spec: { disasterRecovery: { policyRef: { name: "far-away" } } },
    status: { hardware: { phase: "Applied", cpus: 2, memory: "2Gi" }, disasterRecovery: { points }, snapshots: null },
  });
});

async function twinrun(line: string): Promise<{ status: number; errors: string }> {
  let errors = "";
  const log = (text: string): void => void (errors += `${text}\n`);
  const terminal = { paint: plainPalette, stderrPaint: plainPalette, print: () => {}, log } as unknown as Terminal;
  const context = { terminal, environment: { KUBECONFIG: kubeconfig }, ownVersion: "0.2.0" };
  const status = await run(line.split(" "), { ...context, signal: new AbortController().signal });
  return { status, errors };
}

const readMemory = (): unknown => readPath(findSample(api, "ProtectedVM", "web"), "spec", "hardware", "memory");

test("an increase is printed, and needs no confirmation", async () => {
  const result = await twinrun("resize web --memory +1Gi --wait=false");
  expect(result).toEqual({ status: 0, errors: expect.stringContaining("memory: 2Gi -> 3Gi") });
  expect(readMemory()).toBe("3Gi");
});

test("a delay without a unit is accepted with a warning", async () => {
  const result = await twinrun("resize web --memory +1Gi --restart 3600 --yes --no-wait");
  expect(result).toEqual({ status: 0, errors: expect.stringContaining("warning: --restart 3600 is taken as seconds") });
});

test("a decrease is stored only after confirmation", async () => {
  const result = await twinrun("resize web --memory 1Gi --no-wait");
  expect(result).toEqual({ status: 3, errors: expect.stringMatching(/memory: 2Gi -> 1Gi[^]*pass --yes/) });
  expect(readMemory()).toBeUndefined();
  await twinrun("resize web --memory 1Gi --no-wait --yes");
  expect(readMemory()).toBe("1Gi");
});

test("restore takes a time, and names the point before it asks", async () => {
  const { errors } = await twinrun("restore web 2026-01-31T08:30Z");
  expect(errors).toMatch(/rolled back to recovery point 8 of 2026-01-31T08:00:00Z[^]*pass --yes/);
});
