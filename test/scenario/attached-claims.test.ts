/** Existing claims that a resize attaches as disks or CDs: both replicas get their data, whatever fails meanwhile. */
import { describe, expect, test } from "@jest/globals";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import type { HardwareStatus } from "../../src/api/hardware-spec.ts";
import { readHardware } from "../../src/cluster/core/objects/vm-hardware.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";
import { type ClusterObject, isTerminating } from "../../src/cluster/core/objects/cluster-objects.ts";

const TEMPLATE = "apply web select=zone=red";
const SOURCES = { template: TEMPLATE, adopted: `vm web stopped lan; ${protectVm}` };
const ATTACH = 'twinrun resize web {"attachDisks":{"data":"mine"},"cds":{"tools":"iso"},"restartAt":"NOW"}';
const FAILOVER = "kill node-a; wait 15";

class Site extends PresetScenario {
  /** A protected VM on node-a, and the claims `mine` and `iso` on that node. */
  static async start(source: string, claimNode = "node-a"): Promise<Site> {
    const site = new Site();
    await site.play(`node node-a zone=red; node node-b zone=red; ${source}`);
    await site.reach("Applied");
    ["mine", "iso"].forEach((name) => site.addClaim(name, claimNode));
    return site;
  }

  addClaim(name: string, node: string, annotations: Record<string, string> = {}): void {
    const metadata = { namespace: "shop", name, annotations };
    const spec = { resources: { requests: { storage: "10Gi" } } };
    const claim = this.cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec });
    this.cluster.bindTo(claim, node);
    this.cluster.volumes.restored.add(claim.metadata.uid ?? "");
  }

  get status(): Json {
    return readObject(this.cluster.listKind("ProtectedVM")[0], "status");
  }

  get hardware(): Partial<HardwareStatus> {
    return readObject(this.status, "hardware");
  }

  get stopsCount(): unknown {
    return readObject(this.cluster.listKind("GuestPair")[0], "spec", "power")["cycle"] ?? 0;
  }

  /** The VMI of a lost node stays until that returns. */
  get replicas(): readonly ClusterObject[] {
    return this.cluster.listKind("VirtualMachineInstance").filter((vmi) => !isTerminating(vmi));
  }

  /** Where the data of the disk `data` came from, on each replica. */
  get contents(): readonly unknown[] {
    return this.replicas.map(
      (vmi) => this.cluster.volumes.listOf(vmi).find(({ disk }) => disk === "data")?.content.write?.label,
    );
  }

  /** The claim of a disk, by the node of each replica. */
  readClaims(disk: string): Json {
    return Object.fromEntries(
      this.replicas.map((vmi) => [
        readText(vmi, "status", "nodeName") ?? "",
        readHardware({ template: { spec: vmi.spec } }).disks.find(({ name }) => name === disk)?.claim,
      ]),
    );
  }

  /** What the CD is to the engine of each node. It never writes to an original. */
  get cdRoles(): Json {
    const pair = present(this.cluster.listPairs()[0], "a pair");
    const context = {
      object: { namespace: "twinrun", name: pair.metadata.name, generation: 1 },
      annotations: pair.metadata.annotations ?? {},
      recoveryDirectory: "",
    };
    const roles = pair.spec.sides.map(({ node }) => {
      const disk = planPair(pair, context, node)?.assignment.disks.find(({ id }) => id === "tools");
      return [node, disk && (readPath(disk, "isOriginal") === true ? "original" : "copy")] as const;
    });
    return Object.fromEntries(roles);
  }

  async reach(phase: HardwareStatus["phase"]): Promise<void> {
    for (let seconds = 1; seconds < 100; seconds += 1) {
      await this.play("wait 1");
      if (this.hardware.phase === phase && this.readCondition("Ready")?.["status"] === "True") {
        return;
      }
    }
    throw new Error(`not ${phase}: ${JSON.stringify(this.hardware)}\n${this.lines.slice(-40).join("\n")}`);
  }

  async expectAttached(holder = "node-a", other = "node-b"): Promise<void> {
    await this.reach("Applied");
    expect(this.contents).toEqual(["restored", "restored"]);
    expect(this.readClaims("data")).toEqual({ [holder]: "mine", [other]: expect.stringMatching(/^data-/) });
    expect(this.readClaims("tools")).toEqual({ [holder]: "iso", [other]: expect.stringMatching(/^tools-/) });
    expect(this.cdRoles).toEqual({ [holder]: "original", [other]: "copy" });
    expect(this.readCondition("Ready")?.["message"]).not.toContain("zeros");
  }
}

describe.each(Object.entries(SOURCES))("%s", (_, source) => {
  describe.each([
    ["the claims' node", "wait 0"],
    ["the other node", FAILOVER],
  ])("a VM that runs on %s", (__, move) => {
    const start = async (): Promise<Site> => {
      const site = await Site.start(source);
      await site.play(move);
      await site.reach("Applied");
      return site;
    };

    test("gets a disk and a CD with one restart, even if the operator crashes and the stop is unclean", async () => {
      const site = await start();
      await site.play(`crash-always; unclean-stops; ${ATTACH}`);
      await site.expectAttached();
      expect(site.stopsCount).toBe(1);
    });

    test("gets them at the next restart, or while it is stopped", async () => {
      const [restarted, stopped] = [await start(), await start()];
      const request = ATTACH.replace(',"restartAt":"NOW"', "");
      await restarted.play(`${request}; wait 5; twinrun restart web`);
      await stopped.play(`twinrun stop web; wait 15; ${request}; wait 10; twinrun start web; wait 10`);
      for (const site of [restarted, stopped]) {
        await site.expectAttached();
        expect(site.stopsCount).toBe(1);
      }
    });
  });

  test("a VM whose other replica alone is current does not boot with an empty disk", async () => {
    const site = await Site.start(source);
    await site.play(`${FAILOVER}; unclean-stops; twinrun stop web; wait 15; ${ATTACH}; wait 10`);
    expect(site.hardware).toMatchObject({ phase: "Refused", message: expect.stringContaining("start the VM") });
    await site.play("twinrun start web; wait 20");
    await site.expectAttached();
  });

  test("a detached CD can come back, but its name takes no other claim, and no claim is deleted", async () => {
    const site = await Site.start(source);
    await site.play(ATTACH);
    await site.expectAttached();
    site.addClaim("other", "node-a");
    await site.play('twinrun resize web {"removeDisks":["tools","data"],"restartAt":"NOW"}');
    await site.reach("Applied");
    await site.play('wait 5; twinrun resize web {"cds":{"tools":"other"},"restartAt":"NOW"}');
    await site.reach("Refused");
    expect(site.hardware.message).toContain("give the new disk another name");
    await site.play(ATTACH);
    await site.expectAttached();
    await site.play("wait 5");
    expect(site.status["retiredVolumes"]).toBeUndefined();
    await site.play("delete web; wait 40");
    const claims = site.cluster.listKind("PersistentVolumeClaim").map(({ metadata }) => metadata.name);
    expect(claims).toEqual(expect.arrayContaining(["mine", "iso"]));
  });

  test("an attached disk grows, and a cancelled detachment leaves it on its claim", async () => {
    const site = await Site.start(source);
    await site.play(ATTACH);
    await site.expectAttached();
    await site.play('twinrun resize web {"growDisks":{"data":"12Gi"}}; wait 20');
    await site.play('twinrun resize web {"removeDisks":["data"]}; wait 3; twinrun resize web {"cancel":true}');
    await site.expectAttached();
    expect(site.hardware.disks).toContainEqual({ name: "data", claimName: "mine", bytes: 12 * 2 ** 30 });
  });
});

test.each([1, 4, 7, 10, 13])(
  "the claim's data survives a power loss of its node %i s after the request",
  async (seconds) => {
    const site = await Site.start(TEMPLATE);
    await site.play(FAILOVER);
    await site.reach("Applied");
    await site.play(`${ATTACH}; wait ${seconds}; power node-a off; wait 25; power node-a on; wait 20`);
    if (site.hardware.phase === "RestartRequired") {
      await site.reach("RestartRequired");
      await site.play("twinrun restart web");
    }
    await site.expectAttached();
  },
);

describe.each(Object.entries(SOURCES))("a disk of a VM (%s)", (_, source) => {
  async function attachToOther(request: string): Promise<Json> {
    const site = await Site.start(source);
    await site.play(`${ATTACH}; wait 40; apply db select=zone=red; wait 20; twinrun resize db ${request}; wait 40`);
    const ref = { namespace: "shop", name: "db" };
    return readObject(site.cluster.get("ProtectedVM", ref), "status", "hardware");
  }

  test.each(['"attachDisks":{"data":"mine"}', '"cds":{"data":"mine"}', '"attachDisks":{"data":"iso"}'])(
    "is refused for another VM with %s",
    async (disk) => {
      expect(await attachToOther(`{${disk},"restartAt":"NOW"}`)).toMatchObject({
        phase: "Refused",
        message: expect.stringContaining("is a disk of VM web; detach it there first"),
      });
    },
  );

  test("stays in the status until the VM has run without it", async () => {
    const site = await Site.start(source);
    await site.play(`${ATTACH}; wait 40; spec web {"hardware":{"disks":[]}}; wait 10`);
    expect(site.hardware.disks?.flatMap(({ claimName }) => claimName ?? [])).toEqual(["mine", "iso"]);
    await site.play("twinrun restart web; wait 40");
    expect(site.hardware.disks?.flatMap(({ claimName }) => claimName ?? [])).toEqual([]);
  });

  test("can be a CD of both", async () => {
    expect(await attachToOther('{"cds":{"tools":"iso"},"restartAt":"NOW"}')).toMatchObject({ phase: "Applied" });
  });
});

test("the disk of a VirtualMachine that is not protected is refused", async () => {
  const site = await Site.start(TEMPLATE);
  await site.play("vm db stopped lan");
  const claim = present(site.cluster.get("PersistentVolumeClaim", { namespace: "shop", name: "db-disk" }), "its claim");
  site.cluster.bindTo(claim, "node-a");
  await site.play('twinrun resize web {"attachDisks":{"data":"db-disk"},"restartAt":"NOW"}; wait 20');
  expect([site.hardware.message, site.stopsCount]).toEqual([expect.stringContaining("is a disk of VM db"), 0]);
});

test("a VM that has left its first node gets claims on either of its nodes", async () => {
  for (const [holder, other] of [
    ["node-b", "node-c"],
    ["node-c", "node-b"],
  ] as const) {
    const site = await Site.start(TEMPLATE, holder);
    await site.play("node node-c zone=red; power node-a off; wait 10; skip 600; wait 30");
    await site.reach("Applied");
    await site.play(ATTACH);
    await site.expectAttached(holder, other);
  }
});

test.each<[Json, string]>([
  [{ name: "data", claimName: "missing" }, "there is no claim missing"],
  [{ name: "data", claimName: "far" }, "import --nodes node-a"],
  [{ name: "data", claimName: "partial" }, "is not complete"],
  [{ name: "data", claimName: "web-disk" }, "would both be on claim web-disk"],
  [{ name: "system", claimName: "mine" }, "cannot change its claim"],
  [{ name: "tools", size: "1Gi", cdrom: true }, "needs a claimName"],
])("%j is refused, and the VM keeps running", async (disk, message) => {
  const site = await Site.start(SOURCES.adopted);
  site.addClaim("far", "node-b");
  site.addClaim("partial", "node-a", { "twinrun.dev/import-of": "0a1b" });
  site.edit("ProtectedVM", { hardware: { disks: [disk], restartAt: site.cluster.iso() } });
  await site.reach("Refused");
  await site.play("wait 10");
  expect([site.hardware.message, site.stopsCount]).toEqual([expect.stringContaining(message), 0]);
});

describe.each([
  [
    "a template",
    "apply db select=zone=red claim",
    (spec: Json) => `spec db ${JSON.stringify({ virtualMachineTemplate: spec })}`,
  ],
  [
    "a VirtualMachine",
    "vm db stopped lan; apply db ref=db select=zone=red",
    (spec: Json) => `edit vm shop/db ${JSON.stringify(spec)}`,
  ],
])("a new VM from %s", (_, apply, edit) => {
  async function create(site: Site, claimName: string): Promise<string> {
    const volumes = [{ name: "system", persistentVolumeClaim: { claimName } }];
    await site.play(`${apply}; ${edit({ spec: { template: { spec: { volumes } } } })}; wait 20`);
    expect(site.cluster.listPairs()).toHaveLength(1);
    return JSON.stringify(site.cluster.get("ProtectedVM", { namespace: "shop", name: "db" })?.status);
  }

  test("is refused while it names a disk of a protected VM", async () => {
    const site = await Site.start(SOURCES.adopted);
    expect(await create(site, "web-disk")).toContain("claim web-disk is a disk of VM web");
    await site.play("delete web; wait 90");
    expect(site.readCondition("Ready")).toMatchObject({ status: "True" });
  });

  test("is refused if it names the volume of another VM's replica", async () => {
    const site = await Site.start(TEMPLATE);
    const claim = String(site.readClaims("system")["node-a"]);
    expect(await create(site, claim)).toContain(`claim ${claim} is a disk of VM web`);
  });
});

test("of two new VMs that name one claim, only one starts", async () => {
  const site = new Site();
  const volumes = [{ name: "system", persistentVolumeClaim: { claimName: "web-disk" } }];
  const edit = JSON.stringify({ virtualMachineTemplate: { spec: { template: { spec: { volumes } } } } });
  await site.play(`node node-a zone=red; node node-b zone=red; ${TEMPLATE} claim`);
  await site.play(`apply db select=zone=red claim; spec db ${edit}; wait 20`);
  expect(site.cluster.listPairs()).toHaveLength(1);
});

test("a refused request to attach a VM's disk does not keep that VM from being protected", async () => {
  const site = await Site.start(TEMPLATE);
  await site.play('vm db stopped lan; twinrun resize web {"attachDisks":{"data":"db-disk"}}; wait 10');
  await site.play("apply db ref=db select=zone=red; wait 40");
  expect(site.cluster.listPairs()).toHaveLength(2);
  expect(site.hardware).toMatchObject({ phase: "Refused", message: expect.stringContaining("is a disk of VM db") });
});
