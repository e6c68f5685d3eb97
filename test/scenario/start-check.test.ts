/** A stop that implies a start never leaves a VM down that could run, and a stopped VM starts on either node. */
import { describe, expect, test } from "@jest/globals";
import { type Json, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";
import { continues } from "./volumes.ts";

const SOURCES = { template: "apply web nodes=node-a,node-b", adopted: `vm web stopped lan; ${protectVm}` };
const RESTART = "annotate web twinrun.dev/restart true";
const STOP = 'spec web {"runState":"Stopped"}; wait 6';
const START = 'spec web {"runState":"Running"}';
const resizeAt = (time: string): string => `spec web {"hardware":{"cpus":4,"restartAt":"${time}"}}`;
const RESIZE = resizeAt("2026-11-27T12:00:00Z");

class StartScenario extends PresetScenario {
  readonly #staleBoots: string[] = [];

  /** The VM is protected, and runs on node-a. */
  static async start(source: keyof typeof SOURCES, commands = ""): Promise<StartScenario> {
    const scenario = new StartScenario();
    await scenario.play(`node node-a zone=red; node node-b zone=red; ${SOURCES[source]}; ${commands}; wait 14`);
    expect(scenario.read()).toMatchObject({ node: "node-a", starts: 0 });
    const { volumes } = scenario.cluster;
    volumes.onStart = (vmi): void => {
      const booted = volumes.listOf(vmi)[0]?.content.write;
      const newer = volumes.list().filter(({ content: { write } }) => write !== undefined && !continues(booted, write));
      scenario.#staleBoots.push(...newer.map(({ claim }) => claim));
    };
    return scenario;
  }

  read(): { node: unknown; starts: unknown; cpus: unknown; power: unknown } {
    const { status } = this.cluster.listKind("ProtectedVM")[0] ?? {};
    return {
      node: this.readCondition("Running")?.["status"] === "True" ? readText(status, "primary", "node") : undefined,
      starts: this.cluster.listPairs()[0]?.spec.power?.cycle ?? 0,
      cpus: readObject(status, "hardware")["cpus"],
      power: readText(status, "power", "phase"),
    };
  }

  expectNoLoss(): void {
    expect(this.#staleBoots).toEqual([]);
    expect(this.lines.join("\n")).not.toMatch(/OwnerForced|RollingBack|ResizeFailed/);
  }
}

test("a resize that is planned for the night uses the other node if the primary's is cordoned meanwhile", async () => {
  const scenario = await StartScenario.start("template");
  await scenario.play(`${resizeAt("2026-11-27T13:00:00Z")}; wait 3; cordon node-a; wait 3; skip 3600; wait 15`);
  expect(scenario.read()).toMatchObject({ node: "node-b", starts: 1, cpus: 4 });
  scenario.expectNoLoss();
});

test.each([RESTART, "virtctl restart web"])("the VM leaves a cordoned node before it stops: %s", async (request) => {
  const scenario = await StartScenario.start("adopted");
  await scenario.play(`cordon node-a; grace 9999; ${request}; wait 50`);
  expect(scenario.read()).toMatchObject({ node: "node-b", starts: 1 });
});

test.each([RESTART, RESIZE])("without the quorum the VM is not stopped: %s", async (request) => {
  const scenario = await StartScenario.start("template");
  scenario.agents.hasQuorum = false;
  await scenario.play(`wait 2; ${request}; wait 10`);
  expect(scenario.read()).toMatchObject({ node: "node-a", starts: 0 });
  expect(scenario.lines.join("\n")).toContain("could not start again: node-a: it cannot use the quorum");
  scenario.agents.hasQuorum = true;
  await scenario.play("wait 15");
  expect(scenario.read()).toMatchObject({ node: "node-a", starts: request === RESIZE ? 1 : 0 });
});

describe.each(["template", "adopted"] as const)("%s", (source) => {
  test.each([3, 4, 5])("a node that is cordoned %i s into a restart is not waited for", async (seconds) => {
    const scenario = await StartScenario.start(source);
    await scenario.play(`${RESTART}; wait ${seconds}; cordon node-a; wait 15`);
    expect(scenario.read()).toMatchObject({ node: expect.any(String), starts: 1 });
    scenario.expectNoLoss();
  });

  test.each([
    ["is lost", "power node-a off; wait 60", "power node-a on", "FaultTolerant"],
    ["is cordoned", "cordon node-a", "uncordon node-a", "HighAvailability"],
  ])("after a clean stop the VM starts on the other node if its own %s", async (_, fault, repair, mode) => {
    const scenario = await StartScenario.start(source, `spec web {"mode":"${mode}","failover":{"reprotect":"Manual"}}`);
    await scenario.play(`${STOP}; ${fault}; crash-always; ${START}; wait 15`);
    expect(scenario.read().node).toBe("node-b");
    await scenario.play(`${repair}; spec web {"failover":{"reprotect":"Automatic"}}; wait 15`);
    expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
    scenario.expectNoLoss();
  });
});

test("the other node starts the VM if the owner's claim was deleted while it was off", async () => {
  const scenario = await StartScenario.start("template");
  await scenario.play(`${STOP}; delete-volume shop/system; ${START}; wait 15`);
  expect(scenario.read().node).toBe("node-b");
});

test("the other node starts the VM if the scheduler refuses the owner's pod", async () => {
  const scenario = await StartScenario.start("template");
  await scenario.play(STOP);
  scenario.cluster.scheduler.fullNodes.add("node-a");
  await scenario.play(`${START}; wait 5; skip 60; wait 15`);
  expect(scenario.read().node).toBe("node-b");
});

test.each([
  ["its standby has missed the stop", `power node-b off; wait 6; ${STOP}; power node-b on; wait 3`, /may lack/],
  ["both nodes are cordoned", `${STOP}; cordon node-b`, /node-b: it is cordoned/],
])("a VM that cannot start is Stalled with the cause: %s", async (_, commands, other) => {
  const scenario = await StartScenario.start("template");
  await scenario.play(`${commands}; cordon node-a; ${START}; wait 5; skip 60; wait 5`);
  const stalled = scenario.readCondition("Stalled");
  expect(stalled).toMatchObject({ reason: "StartBlocked", message: expect.stringMatching(/node-a: it is cordoned/) });
  expect([stalled?.["message"], scenario.readCondition("Running")?.["reason"]]).toEqual([
    expect.stringMatching(other),
    "Down",
  ]);
  await scenario.play("uncordon node-a; wait 8");
  expect(scenario.read().node).toBe("node-a");
});

test.each([
  { seconds: 2, reason: undefined },
  { seconds: 70, reason: "StartBlocked" },
])("a boot that has lacked the quorum for $seconds s is stalled with $reason", async ({ seconds, reason }) => {
  const scenario = await StartScenario.start("template");
  const { cluster } = scenario;
  await scenario.play("wait 70; mute node-a; mute node-b");
  const lastTransitionTime = new Date(cluster.nowMs - seconds * 1_000).toISOString();
  const conditions = [
    { type: "QuorumReachable", status: "False", reason: "Unreachable", message: "", lastTransitionTime },
  ];
  for (const pair of cluster.listKind("GuestPair")) {
    const sides = readObjects(pair, "status", "sides").map((side) => ({
      ...side,
      state: side["node"] === "node-a" ? "coldWaiting" : "waiting",
      conditions,
    }));
    cluster.setStatus(pair.kind, pair.metadata, { sides });
  }
  await scenario.play("wait 2");
  const stalled = scenario.readCondition("Stalled");
  expect(stalled?.["status"] === "True" ? stalled["reason"] : undefined).toBe(reason);
});

test("a resize is not rolled back because the quorum fails after the stop", async () => {
  const scenario = await StartScenario.start("template");
  await scenario.play(`${RESIZE}; wait 2`);
  scenario.agents.hasQuorum = false;
  await scenario.play("wait 10; skip 600; wait 5");
  expect(scenario.readCondition("Stalled")?.["message"]).toContain("node-a: it cannot use the quorum");
  scenario.agents.hasQuorum = true;
  await scenario.play("wait 10");
  expect(scenario.read()).toMatchObject({ node: "node-a", starts: 1, cpus: 4 });
});

test.each([
  ["a restart", RESTART],
  ["a forced restart", `annotate web twinrun.dev/force-stop true; ${RESTART}`],
  ["virtctl restart", "grace 2; virtctl restart web"],
])("virtctl stop in any second of %s either fails or stops the VM", async (_, request) => {
  for (let seconds = 0; seconds < 7; seconds += 1) {
    const scenario = await StartScenario.start("adopted");
    await scenario.play(`${request}; wait ${seconds}; virtctl stop web`);
    const hasFailed = scenario.lines.at(-1)?.includes("which fails") === true;
    await scenario.play("wait 12");
    expect([seconds, scenario.read().power]).toEqual([seconds, hasFailed ? undefined : "Stopped"]);
  }
});

describe.each(["template", "adopted"] as const)(
  "a disk with data is added to the %s VM on its second node",
  (source) => {
    async function attach(volume: Json, dataVolumeTemplates: readonly Json[] = []): Promise<StartScenario> {
      const scenario = await StartScenario.start(source);
      await scenario.play("annotate web twinrun.dev/switchover-to node-b; wait 12");
      const { cluster } = scenario;
      const claim = {
        metadata: { namespace: "shop", name: "own" },
        spec: { resources: { requests: { storage: "9Gi" } } },
      };
      cluster.volumes.restored.add(
        cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", ...claim }).metadata.uid ?? "",
      );
      const before =
        source === "adopted"
          ? scenario.readVmSpec()
          : readObject(cluster.listKind("ProtectedVM")[0]?.spec, "virtualMachineTemplate", "spec");
      const instance = readObject(before, "template", "spec");
      const disks = [
        ...readObjects(instance, "domain", "devices", "disks"),
        { name: "archive", disk: { bus: "virtio" } },
      ];
      const volumes = [...readObjects(instance, "volumes"), { name: "archive", ...volume }];
      const spec = {
        dataVolumeTemplates: [...readObjects(before, "dataVolumeTemplates"), ...dataVolumeTemplates],
        template: { spec: { domain: { devices: { disks } }, volumes } },
      };
      scenario.edit(
        source === "adopted" ? "VirtualMachine" : "ProtectedVM",
        source === "adopted" ? spec : { virtualMachineTemplate: { spec } },
      );
      await scenario.play("wait 3");
      return scenario;
    }

    const attachClaim = (): Promise<StartScenario> => attach({ persistentVolumeClaim: { claimName: "own" } });
    const listLabels = ({ cluster }: StartScenario): unknown[] =>
      cluster.volumes.list().flatMap(({ disk, content }) => (disk === "archive" ? [content.write?.label] : []));

    test.each([RESTART, `${STOP}; ${START}`])("it boots where the data is, and copies it: %s", async (commands) => {
      const scenario = await attachClaim();
      await scenario.play(`${commands}; wait 35`);
      expect([scenario.read().node, listLabels(scenario)]).toEqual(["node-a", ["restored", "restored"]]);
    });

    test("after an unclean stop it does not boot with an empty copy of that disk", async () => {
      const scenario = await attachClaim();
      await scenario.play(`unclean-stops; ${STOP}; ${START}; wait 15`);
      expect(scenario.read().node).toBeUndefined();
      expect(scenario.readCondition("Stalled")?.["message"]).toContain(
        "disk archive is new or was read-only, and its data is on node-a",
      );
    });

    test.each([
      [{ http: { url: "https://images.example/archive.img" } }, "node-a"],
      [{ blank: {} }, "node-b"],
    ])("with a DataVolume of the source %j it boots on %s", async (from, node) => {
      const storage = { resources: { requests: { storage: "9Gi" } } };
      const scenario = await attach({ dataVolume: { name: "own" } }, [
        { metadata: { name: "own" }, spec: { source: from, storage } },
      ]);
      await scenario.play(`${RESTART}; wait 35`);
      expect(scenario.read()).toMatchObject({ node, starts: 1 });
    });
  },
);

describe("after a blackout with durable commits", () => {
  const DURABLE = 'spec web {"checkpoint":{"durableCommits":true}}';
  const BLACKOUT = "power node-a off; power node-b off; wait 100";

  test.each([
    { source: "template", reprotect: "Automatic" },
    { source: "adopted", reprotect: "Automatic" },
    { source: "template", reprotect: "Manual" },
  ] as const)("the standby's node alone boots the VM: $source, $reprotect", async ({ source, reprotect }) => {
    const scenario = await StartScenario.start(
      source,
      `${DURABLE}; spec web {"failover":{"reprotect":"${reprotect}"}}`,
    );
    await scenario.play(`${BLACKOUT}; power node-b on; wait 45`);
    expect(scenario.read().node).toBe("node-b");
    expect(scenario.lines.join("\n")).toContain("node-b boots the VM once the quorum confirms");
    expect(scenario.lines.join("\n")).not.toMatch(/force-owner|StartBlocked/);
    await scenario.play('power node-a on; spec web {"failover":{"reprotect":"Automatic"}}; wait 30');
    expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Protected" });
  });

  test("the owner boots the VM if both nodes return", async () => {
    const scenario = await StartScenario.start("template", DURABLE);
    await scenario.play(`${BLACKOUT}; power node-b on; power node-a on; wait 45`);
    expect(scenario.read().node).toBe("node-a");
    scenario.expectNoLoss();
  });

  test("a standby that the VM has run without needs the override", async () => {
    const scenario = await StartScenario.start("template", DURABLE);
    await scenario.play(`power node-b off; wait 5; ${BLACKOUT}; power node-b on; wait 45`);
    expect(scenario.read().node).toBeUndefined();
    expect(scenario.readCondition("Ready")?.["message"]).toContain("--force-owner node-b");
  });
});
