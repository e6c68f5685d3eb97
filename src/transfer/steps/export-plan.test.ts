import { describe, expect, test } from "@jest/globals";
import { failureWith, type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildVmView, buildCondition } from "../../../test/fixtures/ui/vm-views.ts";
import { sideSuffix } from "../../api/guest-names.ts";
import type { Json } from "../../lib/json-merge.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import {
  assertNotRestarted,
  chooseDisks,
  type CurrentSide,
  decideCurrentSide,
  describeOvaMachine,
  listGuestDisks,
  parseExportFormat,
} from "./export-plan.ts";
import { known, type Known } from "../../lib/known.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";

const first = { node: "node-a", vmi: { namespace: "shop", name: "web" } };
const second = { node: "node-b", vmi: { namespace: "shop", name: "web-abcdef" } };

type Report = { readonly role: string; readonly term: number; readonly primaryNode?: string };

function buildPair(reports: readonly [Report, Report], notes?: Json): GuestPairView {
  return {
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "GuestPair",
    metadata: {
      name: "web-0a1b2c3d",
      namespace: "twinrun",
      ...(notes === undefined ? {} : { annotations: { "twinrun.dev/notes": JSON.stringify(notes) } }),
    },
    spec: { sides: [first, second] },
    status: {
      sides: [
        { node: "node-a", ...reports[0] },
        { node: "node-b", ...reports[1] },
      ],
    },
  } as unknown as GuestPairView;
}

const ended = (term: number, primaryNode: string): Report => ({ role: "ended", term, primaryNode });
const stopped = buildVmView({
  status: { primary: undefined, standby: undefined },
  conditions: [buildCondition("Ready", "False", "NotRunning", "the guest shut itself down")],
});

function describeDecision(vm: ProtectedVmView, pair: Known<GuestPairView>, isLive: boolean): string {
  try {
    const { node, isRunning } = decideCurrentSide(vm, pair, isLive);
    return `${node} ${isRunning ? "runs" : "rests"}`;
  } catch (error) {
    if (error instanceof CliFailure) {
      return `${error.detail.code}: ${error.message}`;
    }
    throw error;
  }
}

describe("the side with the current disk", () => {
  test.each<{ when: string; vm: ProtectedVmView; pair: Known<GuestPairView>; isLive: boolean; message: Names }>([
    {
      when: "it runs",
      vm: buildVmView(),
      pair: { tag: "absent" },
      isLive: false,
      message: ["Refused", "web", "node-a", "--live"],
    },
    {
      when: "it runs and that is meant",
      vm: buildVmView(),
      pair: { tag: "absent" },
      isLive: true,
      message: /^node-a runs$/,
    },
    {
      when: "it was shut down on its second side",
      vm: stopped,
      pair: known(buildPair([ended(4, "node-b"), ended(4, "node-b")])),
      isLive: false,
      message: /^node-b rests$/,
    },
    {
      when: "one side has not heard of the end",
      vm: stopped,
      pair: known(buildPair([{ role: "standby", term: 3 }, ended(4, "node-b")])),
      isLive: false,
      message: /^node-b rests$/,
    },
    {
      when: "a side ended, but in an earlier term",
      vm: stopped,
      pair: known(buildPair([ended(3, "node-a"), { role: "starting", term: 4 }])),
      isLive: true,
      message: ["Refused", "web"],
    },
    {
      when: "the pair may not be seen",
      vm: stopped,
      pair: { tag: "unknown", why: "forbidden" },
      isLive: false,
      message: ["Refused", "forbidden"],
    },
    {
      when: "there is no pair",
      vm: stopped,
      pair: { tag: "absent" },
      isLive: false,
      message: ["Refused", "web"],
    },
  ])("$when", ({ vm, pair, isLive, message }) => {
    expect(describeDecision(vm, pair, isLive)).toEqual(textWith(message));
  });
});

test.each<{ what: string; node?: string; instance: string | undefined; isRefused: boolean }>([
  { what: "it still rests", instance: "u-7", isRefused: false },
  { what: "its instance was deleted", instance: undefined, isRefused: false },
  { what: "it ran and ended again", instance: "u-8", isRefused: true },
  { what: "it ran and ended on the other side", node: "node-b", instance: undefined, isRefused: true },
])("a guest that was shut down when its disk was read: $what", ({ node = "node-a", instance, isRefused }) => {
  const side = { ...first, isRunning: false };
  const compare = expect(() => {
    assertNotRestarted("web", { side, instance: "u-7" }, { side: { ...side, node }, instance });
  });
  if (isRefused) {
    compare.toThrow(failureWith("Refused", "web"));
  } else {
    compare.not.toThrow();
  }
});

const machine = {
  dataVolumeTemplates: [{ metadata: { name: "web-system" } }],
  template: {
    spec: {
      domain: {
        devices: { disks: [{ name: "system" }, { name: "data" }, { name: "iso", cdrom: {} }, { name: "scratch" }] },
      },
      volumes: [
        { name: "system", dataVolume: { name: "web-system" } },
        { name: "data", persistentVolumeClaim: { claimName: "archive" } },
        { name: "iso", persistentVolumeClaim: { claimName: "images" } },
        { name: "scratch", emptyDisk: { capacity: "1Gi" } },
      ],
    },
  },
};
const status = { originNode: "node-a" };
const vm = buildVmView({ spec: { virtualMachineTemplate: { spec: machine } }, status });
const adopted = buildVmView({ status });
const list = (side: Omit<CurrentSide, "isRunning">, of: ProtectedVmView, pair?: GuestPairView): readonly string[] =>
  listGuestDisks({ vm: of, pair, side: { ...side, isRunning: true }, machine }).map(
    ({ disk, namespace, claim }) => `${disk} ${namespace}/${claim}`,
  );
/** The second suffix is not derived from the uid, as after a restore. */
const [suffixA, suffixB] = [sideSuffix("u-1", "node-a"), "abcdef"];

describe("the volumes of its disks", () => {
  test("on the side it was started from: those made for it, and those that were there", () => {
    expect(list(first, vm)).toEqual([`system shop/system-${suffixA}`, "data shop/archive"]);
  });

  test("on the other side all were made, and the stale originals are not exported", () => {
    expect(list(second, vm)).toEqual([`system shop/system-${suffixB}`, `data shop/data-${suffixB}`]);
  });

  test("of an adopted VirtualMachine they are its own", () => {
    expect(list(first, adopted)).toEqual(["system shop/web-system", "data shop/archive"]);
  });

  test("a side that replaced a lost one was never the origin", () => {
    const pair = buildPair(
      [
        { role: "primary", term: 5 },
        { role: "standby", term: 5 },
      ],
      { first: "node-a" },
    );
    expect(list(first, vm, pair)).toEqual([`system shop/system-${suffixA}`, `data shop/data-${suffixA}`]);
  });

  test("without access to the notes, the status shows that the origin was replaced", () => {
    const replaced = buildVmView({ status: { originNode: "" } });
    const replacement = { node: "node-a", vmi: { namespace: "shop", name: `web-${suffixB}` } };
    expect(list(replacement, replaced)).toEqual([`system shop/system-${suffixB}`, `data shop/data-${suffixB}`]);
  });

  test("a read-only one is exported only from the side it was started from, because the other may have zeros", () => {
    const disks = [{ name: "system" }, { name: "data", disk: { readonly: true } }, { name: "iso", cdrom: {} }];
    const readOnly = { template: { spec: { ...machine.template.spec, domain: { devices: { disks } } } } };
    const choose = (side: Omit<CurrentSide, "isRunning">, requested?: string): readonly string[] => {
      const all = listGuestDisks({ vm, pair: undefined, side: { ...side, isRunning: true }, machine: readOnly });
      return chooseDisks(all, requested, true).map(({ disk }) => disk);
    };
    expect(choose(first)).toEqual(["system", "data"]);
    expect(choose(second, "system")).toEqual(["system"]);
    expect(() => choose(second)).toThrow(failureWith("Refused", "data", "node-b"));
    expect(() => choose(second, "data")).toThrow(failureWith("Refused"));
  });

  test.each<{ what: string; disks: readonly Json[] }>([
    { what: "the first disk", disks: [{ name: "data" }, { name: "system" }] },
    { what: "the only one with a boot order", disks: [{ name: "system" }, { name: "data", bootOrder: 2 }] },
    {
      what: "that of the lowest boot order",
      disks: [
        { name: "system", bootOrder: 10 },
        { name: "data", bootOrder: 9 },
      ],
    },
  ])("the one that the guest boots from comes first, as an OVA needs it: $what", ({ disks }) => {
    const spec = { domain: { devices: { disks } }, volumes: machine.template.spec.volumes.slice(0, 2) };
    const side = { ...first, isRunning: true };
    const all = listGuestDisks({ vm, pair: undefined, side, machine: { template: { spec } } });
    expect(all.map(({ disk }) => disk)).toEqual(["data", "system"]);
  });

  test("one of them is chosen by name, all of them for an OVA", () => {
    const disks = ["system", "data"].map((disk) => ({ disk, namespace: "shop", claim: disk }));
    expect(chooseDisks(disks, "data", false)).toEqual([disks[1]]);
    expect(chooseDisks(disks, undefined, true)).toEqual(disks);
    expect(() => chooseDisks(disks, undefined, false)).toThrow(failureWith("UsageWrong", "system, data", "--disk"));
    expect(() => chooseDisks(disks, "root", false)).toThrow(failureWith("UsageWrong", "--disk", "system, data"));
    expect(() => chooseDisks([], undefined, false)).toThrow(failureWith("Refused/NoDisk"));
  });
});

test("the format is that of the file's name, unless specified", () => {
  const ends = ["a.img", "a.RAW", "a.qcow2", "a.vmdk", "a.b.ova"].map((path) => parseExportFormat(path, undefined));
  expect(ends).toEqual(["raw", "raw", "qcow2", "vmdk", "ova"]);
  expect(parseExportFormat("disk", "vmdk")).toBe("vmdk");
  expect(() => parseExportFormat("disk", undefined)).toThrow(
    failureWith("UsageWrong", "--format", "raw", "qcow2", "vmdk", "ova"),
  );
  expect(() => parseExportFormat("disk.raw", "vdi")).toThrow(failureWith("UsageWrong", "--format"));
});

test.each<{ domain: Json; cores: number }>([
  { domain: {}, cores: 1 },
  { domain: { cpu: { sockets: 2, cores: 3, threads: 2 } }, cores: 12 },
  { domain: { resources: { requests: { cpu: "3500m" } } }, cores: 4 },
  { domain: { cpu: { cores: 2 }, resources: { limits: { cpu: 8 } } }, cores: 2 },
])("an OVA has the CPUs that KubeVirt gives the guest: $cores", ({ domain, cores }) => {
  expect(describeOvaMachine("web", { template: { spec: { domain } } }).cores).toBe(cores);
});
