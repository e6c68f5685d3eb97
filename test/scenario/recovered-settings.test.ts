/** What a VM retains in a site failover: one cluster describes it for the vault, and another one recovers it from that. */
import { beforeAll, expect, test } from "@jest/globals";
import { type Json, mergeJson, readObject, readObjects, readPath, readText } from "../../src/lib/json-merge.ts";
import { OperatorScenario } from "./scenario.ts";

const TAKEOVER = "apply web recover=shop/web use=Takeover nodes=node-a,node-b";

const shop = { name: "shop", port: 443, https: { path: "/health" }, objective: { latencyMs: 150 } };
const db = { name: "db", port: 5432, postgres: { credentialsSecretRef: { name: "probe" } } };
const monitoring = { probes: [shop, db], dependsOn: [{ service: "payments" }], notify: { team: "payments" } };
const livenessProbe = { exec: { command: ["true"] }, failureThreshold: 5 };

const run = (scenario: OperatorScenario, commands: string): Promise<void> =>
  scenario.run(commands.replaceAll(";", "\n"));

const find = ({ cluster }: OperatorScenario, kind: string): Json => ({ ...cluster.listKind(kind)[0] });

/** Returns the manifest that is stored with the points of a VirtualMachine with runStrategy Always. */
async function replicate(spec: Json): Promise<string | undefined> {
  const source = new OperatorScenario(false);
  await run(source, "node node-a; node node-b; policy far objective=60; vm web lan");
  source.cluster.patch(
    "VirtualMachine",
    { namespace: "shop", name: "web" },
    { spec: { template: { spec: { livenessProbe } } } },
  );
  await run(source, `apply web ref=web nodes=node-a,node-b policy=far; spec web ${JSON.stringify(spec)}; wait 25`);
  return readText(find(source, "GuestPair"), "spec", "recovery", "guest", "manifest");
}

let monitored: string | undefined;
beforeAll(async () => {
  monitored = await replicate({ monitoring });
});

async function recover(manifest: string | undefined, commands = TAKEOVER, site: Json = {}): Promise<OperatorScenario> {
  const scenario = new OperatorScenario(false);
  Object.assign(scenario.cluster.recoverySite, { manifest, probeSecrets: ["probe"], ...site });
  await run(scenario, `node node-a; node node-b; keep shop/web 1; ${commands}; wait 25`);
  return scenario;
}

const readSpec = (scenario: OperatorScenario): Json => readObject(find(scenario, "ProtectedVM"), "spec");
const readReady = (scenario: OperatorScenario): unknown =>
  readObjects(find(scenario, "ProtectedVM"), "status", "conditions").find(({ type }) => type === "Ready")?.["reason"];
const readProbe = (scenario: OperatorScenario): unknown =>
  readPath(
    JSON.parse(readText(find(scenario, "GuestPair"), "metadata", "annotations", "twinrun.dev/notes") ?? ""),
    "liveness",
    "probe",
  );

test("a recovered VM has its monitoring, run strategy and liveness probe", async () => {
  const scenario = await recover(monitored);
  expect(readSpec(scenario)).toMatchObject({ monitoring, runStrategy: "Always" });
  expect(readProbe(scenario)).toMatchObject(livenessProbe);
  expect(readReady(scenario)).toBe("Protected");
  await run(scenario, 'spec web {"monitoring":null}; wait 5');
  expect(readSpec(scenario)["monitoring"]).toBeUndefined();
});

test.each([
  ["RerunOnFailure", "RerunOnFailure"],
  ["Manual", undefined],
])("spec.runStrategy %s takes precedence over that of the VirtualMachine", async (runStrategy, expected) => {
  expect(readSpec(await recover(await replicate({ runStrategy })))["runStrategy"]).toBe(expected);
});

test("the settings of the recovering ProtectedVM take precedence", async () => {
  const own = { monitoring: {}, runStrategy: "Manual" };
  const scenario = await recover(monitored, `${TAKEOVER}; spec web ${JSON.stringify(own)}`);
  expect(readSpec(scenario)).toEqual(expect.objectContaining(own));
});

test("a probe gets a Secret only if the namespace allows it", async () => {
  const scenario = await recover(monitored, TAKEOVER, { probeSecrets: ["other"] });
  expect(readObjects(readSpec(scenario), "monitoring", "probes")).toMatchObject([shop]);
  expect(scenario.lines.join("\n")).toMatch(/Warning.*probe db.*twinrun.dev\/recovery-secrets.*Secret probe/);
});

test("a test VM is not probed or reset", async () => {
  const scenario = await recover(monitored, TAKEOVER.replace("Takeover", "Test"));
  expect(readReady(scenario)).toBe("TestPassed");
  expect(readSpec(scenario)["monitoring"]).toBeUndefined();
  expect(readPath(find(scenario, "VirtualMachineInstance"), "spec", "livenessProbe")).toBeUndefined();
});

test("settings that the API server refuses do not keep the VM from starting", async () => {
  const scenario = await recover(monitored, TAKEOVER, { settingsRefusal: "no probes here" });
  expect(readReady(scenario)).toBe("Protected");
  expect(scenario.lines.join("\n")).toMatch(/Warning.*spec.monitoring.*no probes here/);
});

test("invalid settings from a compromised site are left out", async () => {
  const protection = JSON.stringify({ runStrategy: "Often", monitoring: { probes: [{ name: "x", port: 0 }] } });
  const forged = mergeJson(JSON.parse(monitored ?? "") as Json, {
    metadata: { annotations: { "twinrun.dev/source-protection": protection } },
    spec: { template: { spec: { livenessProbe: { exec: null, tcpSocket: { host: "192.0.2.1", port: 22 } } } } },
  });
  const scenario = await recover(JSON.stringify(forged));
  expect(readReady(scenario)).toBe("Protected");
  expect([readSpec(scenario)["monitoring"], readSpec(scenario)["runStrategy"], readProbe(scenario)]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect(scenario.lines.join("\n")).toMatch(
    /not restored.*spec.monitoring[^]*not restored.*livenessProbe.tcpSocket.host/,
  );
});
