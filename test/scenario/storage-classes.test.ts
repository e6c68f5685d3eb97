/** Disk growth on storage classes that cannot expand a claim. */
import { describe, expect, jest, test } from "@jest/globals";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { formatShortVolume } from "../../src/replication/core/short-volume.ts";
import { defaultResizeFields, validateResizeFields } from "../../src/ui/core/resize-fields.ts";
import { offerResize } from "../../src/ui/core/resize-request.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";
import { LOCAL_PATH, UNEXPANDABLE_CLAIM } from "./storage.ts";

const GIB = 2 ** 30;
const expanding = (value: string): Json => ({ metadata: { annotations: { "twinrun.dev/expand-claims": value } } });
const CLASSES: Readonly<Record<string, Json | undefined>> = {
  "local-path": { provisioner: LOCAL_PATH },
  upstream: { provisioner: "cluster.local/local-path-provisioner", allowVolumeExpansion: true },
  directories: { provisioner: "openebs.io/local", ...expanding("false") },
  counted: { provisioner: LOCAL_PATH, ...expanding("true") },
  fixed: { provisioner: "csi.example" },
  deleted: undefined,
};

class GrowthScenario extends PresetScenario {
  static async start(className: string, source = `vm web stopped lan; ${protectVm}`): Promise<GrowthScenario> {
    const scenario = new GrowthScenario();
    const { storage } = scenario.cluster;
    Object.entries(CLASSES).forEach(([name, fields]) =>
      storage.classes.set(name, fields && { metadata: { name }, ...fields }),
    );
    storage.defaultClass = className;
    await scenario.play(`node node-a zone=red; node node-b zone=red; ${source}; wait 16`);
    return scenario;
  }

  get vm(): ProtectedVmView {
    return this.listProtectedVms()[0] as ProtectedVmView;
  }

  get requests(): readonly unknown[] {
    const claims = this.cluster.listKind("PersistentVolumeClaim");
    return claims.map(({ spec }) => readText(spec, "resources", "requests", "storage"));
  }

  listRequests(className: string): readonly unknown[] {
    const claims = this.cluster.listKind("PersistentVolumeClaim");
    return this.requests.filter((_, index) => claims[index]?.spec?.["storageClassName"] === className);
  }

  editOwnClaim(spec: Json): void {
    this.cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: "web-disk" }, { spec });
  }

  /** The refusals of the command and of the console's form. */
  listRefusals(size: string): readonly unknown[] {
    const hardware = present(this.vm.status?.hardware, "the hardware");
    const errors = validateResizeFields(hardware, { ...defaultResizeFields(hardware), "size system": size }, 0);
    return [offerResize(this.vm, { growDisks: { system: size } }).refused, errors["size system"]];
  }

  /** As a change from Git, which nothing checks beforehand. */
  async grow(size: string): Promise<void> {
    this.edit("ProtectedVM", { hardware: { disks: [{ name: "system", size }] } });
    await this.play("wait 6");
  }

  expectDisk(bytes: number, phase: string, message?: RegExp): void {
    const { hardware } = this.vm.status ?? {};
    expect(hardware).toMatchObject({ phase, disks: [{ bytes }] });
    expect(hardware?.message).toEqual(message && expect.stringMatching(message));
    expect([this.readCondition("Ready"), this.readCondition("Stalled")]).toMatchObject([
      { reason: "Protected" },
      { status: "False" },
    ]);
  }
}

describe("on volumes without a size of their own", () => {
  test.each(["local-path", "upstream", "directories"])("a disk grows without its claims (%s)", async (className) => {
    const scenario = await GrowthScenario.start(className);
    const { requests } = scenario;
    expect(scenario.listRefusals("18Gi")).toEqual([undefined, undefined]);
    await scenario.grow("18Gi");
    scenario.expectDisk(18 * GIB, "Applied");
    expect(scenario.requests).toEqual(requests);
  });

  test("a new standby gets that size, also without the override", async () => {
    const scenario = await GrowthScenario.start("local-path", "apply web select=zone=red; crash-always");
    await scenario.grow("18Gi");
    scenario.edit("ProtectedVM", { hardware: null });
    await scenario.play("kill node-a; wait 16");
    scenario.expectDisk(18 * GIB, "Applied");
    expect(scenario.cluster.listPairs()[0]?.spec.diskSizes).toEqual([{ id: "system", bytes: 18 * GIB }]);
  });

  test.each([
    ["adopted", undefined],
    ["from a template", "apply web select=zone=red"],
  ])("a VM that is %s moves to claims that fit its grown disk", async (_, source) => {
    const scenario = await GrowthScenario.start("local-path", source);
    await scenario.grow("18Gi");
    const [first, second] = [{ storageClassName: "fixed" }, { storageClassName: "fixed" }];
    scenario.edit("ProtectedVM", { hardware: null, storage: { first, second } });
    await scenario.play("wait 90");
    expect(scenario.listRequests("fixed")).toEqual(["20480Mi", "20480Mi"]);
    scenario.expectDisk(18 * GIB, "Applied");
  });

  test("a new claim on local-path keeps the old size, which a quota allows", async () => {
    const scenario = await GrowthScenario.start("local-path");
    await scenario.grow("18Gi");
    scenario.edit("ProtectedVM", { storage: { second: { storageClassName: "upstream" } } });
    await scenario.play("wait 45");
    expect(scenario.listRequests("upstream")).toEqual(["10Gi"]);
    scenario.expectDisk(18 * GIB, "Applied");
  });

  test("a lack of space is named, and the disk grows once there is some", async () => {
    const scenario = await GrowthScenario.start("local-path");
    scenario.cluster.storage.sharedBytes = 12 * GIB;
    await scenario.grow("18Gi");
    scenario.expectDisk(9 * GIB, "Refused", /system cannot grow to 18 GiB: .*node-a has space for 12 GiB.*free space/);
    scenario.cluster.storage.sharedBytes = 20 * GIB;
    await scenario.play("wait 6");
    scenario.expectDisk(18 * GIB, "Applied");
  });

  test("a late report about a larger request does not refuse a size that fits", async () => {
    const scenario = await GrowthScenario.start("local-path");
    const { storage } = scenario.cluster;
    storage.sharedBytes = 12 * GIB;
    await scenario.grow("18Gi");
    const growth = formatShortVolume("node-a", 12 * GIB, 18 * GIB);
    const late = jest.spyOn(storage, "report").mockReturnValue({ bytes: 9 * GIB, growth });
    await scenario.grow("11Gi");
    scenario.expectDisk(9 * GIB, "Growing", /system grows to 11 GiB/);
    late.mockRestore();
    await scenario.play("wait 6");
    scenario.expectDisk(11 * GIB, "Applied");
  });

  test("the other replica's claim is expanded if its class has sizes, and the disk waits for that", async () => {
    const scenario = await GrowthScenario.start("local-path");
    const { storage } = scenario.cluster;
    scenario.editOwnClaim({ storageClassName: "csi" });
    storage.claimBytesMax = 10 * GIB;
    await scenario.grow("18Gi");
    scenario.expectDisk(9 * GIB, "Growing", /expand claim web-disk to 19505Mi/);
    Object.assign(storage, { claimBytesMax: Infinity, sharedBytes: 12 * GIB });
    await scenario.play("wait 6");
    scenario.expectDisk(9 * GIB, "Growing", /node-a has space for 12 GiB.*expand it/);
    expect(scenario.requests).toEqual(["20480Mi", "10Gi"]);
  });

  test("the claim names its provisioner while the operator cannot list the classes", async () => {
    const scenario = await GrowthScenario.start("local-path");
    const { cluster } = scenario;
    cluster.storage.isListed = false;
    await scenario.grow("18Gi");
    expect(scenario.vm.status?.hardware).toMatchObject({ phase: "Refused", message: UNEXPANDABLE_CLAIM });
    const annotations = { "volume.kubernetes.io/storage-provisioner": LOCAL_PATH };
    for (const { metadata } of cluster.listKind("PersistentVolumeClaim")) {
      cluster.patch("PersistentVolumeClaim", { namespace: "shop", name: metadata.name }, { metadata: { annotations } });
    }
    await scenario.play("wait 6");
    scenario.expectDisk(18 * GIB, "Applied");
  });
});

describe("a class that cannot grow", () => {
  test.each<[string, Json, RegExp]>([
    ["fixed", {}, /storage class fixed of claim \S+ does not allow expansion: set its allowVolumeExpansion/],
    ["counted", {}, /storage class counted/],
    ["local-path", { storageClassName: "fixed" }, /storage class fixed of claim web-disk /],
    ["local-path", { volumeMode: "Block" }, /storage class local-path of claim web-disk /],
    ["csi", { storageClassName: "deleted" }, /claim web-disk has no storage class/],
  ])("is refused beforehand, and named in the status (%s, %j)", async (className, claim, cause) => {
    const scenario = await GrowthScenario.start(className);
    const { requests } = scenario;
    scenario.editOwnClaim(claim);
    await scenario.play("wait 2");
    expect(scenario.listRefusals("18Gi")).toEqual([expect.stringMatching(cause), expect.stringMatching(cause)]);
    await scenario.grow("18Gi");
    scenario.expectDisk(9 * GIB, "Refused", cause);
    expect([scenario.requests, scenario.cluster.listPairs()[0]?.spec.diskSizes]).toEqual([requests, undefined]);
  });

  test("lets a disk fill its claims, and grow further once it allows expansion", async () => {
    const scenario = await GrowthScenario.start("fixed");
    expect(scenario.listRefusals("9676Mi")).toEqual([undefined, undefined]);
    expect(scenario.listRefusals("9677Mi")).toEqual([expect.stringContaining("9676Mi"), expect.any(String)]);
    await scenario.grow("9676Mi");
    scenario.expectDisk(9_676 * 2 ** 20, "Applied");
    await scenario.grow("9677Mi");
    scenario.expectDisk(9_676 * 2 ** 20, "Refused", /fixed/);
    scenario.cluster.storage.classes.delete("fixed");
    await scenario.play("wait 6");
    scenario.expectDisk(9_677 * 2 ** 20, "Applied");
  });

  test("refuses nothing while the disk's size is unknown, because it may be large enough", async () => {
    const scenario = await GrowthScenario.start("fixed");
    scenario.cluster.storage.reportsSizes = false;
    await scenario.play("operator off; wait 2");
    scenario.cluster.setStatus("ProtectedVM", { namespace: "shop", name: "web" }, { hardware: null });
    await scenario.play("operator on");
    await scenario.grow("10Gi");
    expect(scenario.vm.status?.hardware).toMatchObject({ phase: "Growing" });
  });

  test("is named if its claims are large enough, but their file systems are not", async () => {
    const scenario = await GrowthScenario.start("fixed");
    scenario.cluster.storage.usableShare = 0.92;
    await scenario.grow("9676Mi");
    for (let seconds = 0; seconds < 3; seconds += 1) {
      await scenario.play("wait 1");
      scenario.expectDisk(9 * GIB, "Refused", /storage class fixed/);
    }
  });
});
