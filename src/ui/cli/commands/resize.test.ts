import { expect, test } from "@jest/globals";
import { type HardwareSpec, hardwareSpec, type HardwareStatus } from "../../../api/hardware-spec.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { present } from "../../../lib/assert.ts";
import { mergeJson, readObject } from "../../../lib/json-merge.ts";
import { defaultResizeFields, encodeResizeFields, validateResizeFields } from "../../core/resize-fields.ts";
import { offerResize, type ResizeOffer } from "../../core/resize-request.ts";
import { parseCommandLine } from "../command-line.ts";
import { parseResizeFlags } from "./resize.ts";

const NOW_MS = Date.parse("2027-01-01T00:00:00Z");

const vmWith = (
  hardware: HardwareSpec,
  phase: HardwareStatus["phase"] = "Applied",
  generation = 1,
): ProtectedVmView => ({
  apiVersion: "twinrun.dev/v1alpha1",
  kind: "ProtectedVM",
  metadata: { name: "db", generation },
  spec: { hardware },
  status: {
    observedGeneration: generation,
    hardware: {
      phase,
      cpus: 2,
      memory: "4Gi",
      disks: [{ name: "root", bytes: 2 ** 30 }],
      interfaces: [{ name: "lan", network: "lan" }],
    },
  },
});

const offer = (flags: string, before: HardwareSpec = {}): ResizeOffer =>
  offerResize(vmWith(before), parseResizeFlags(parseCommandLine(`resize db ${flags}`.split(" ")), NOW_MS));

const specAfter = (flags: string, before: HardwareSpec): HardwareSpec =>
  hardwareSpec.parse(mergeJson(before, readObject(offer(flags, before).patch, "spec", "hardware")));

test("flags are merged into the earlier overrides", () => {
  const before = { cpus: 2, disks: [{ name: "root", size: "1Gi" }] };
  expect(specAfter("--add-disk a=1Ti --add-disk b=2G --disk root=1.5Gi --remove-nic lan --restart 8h", before)).toEqual(
    {
      cpus: 2,
      disks: [
        { name: "root", size: "1536Mi" },
        { name: "a", size: "1024Gi" },
        { name: "b", size: "1908Mi" },
      ],
      interfaces: [{ name: "lan", state: "Absent" }],
      restartAt: "2027-01-01T08:00:00.000Z",
    },
  );
});

test("--insert-cd and --eject-cd change only the CD, and say whether that needs a restart", () => {
  expect(specAfter("--insert-cd one", { cpus: 2, cdDrive: { state: "Absent" } })).toEqual({
    cpus: 2,
    cdDrive: { claimName: "one" },
  });
  expect(specAfter("--eject-cd", { cdDrive: { claimName: "one" } })).toEqual({ cdDrive: {} });
  expect(specAfter("--cancel", { cdDrive: { claimName: "one" } })).toEqual({});
  expect(offer("--insert-cd one").confirmation.explains).toEqual([
    "CD drive: absent -> claim one",
    expect.stringContaining("restarted"),
  ]);
  const withDrive = mergeJson(vmWith({}), {
    status: { hardware: { cdDrive: { claimName: "one" } } },
  }) as ProtectedVmView;
  expect(offerResize(withDrive, { insertedCd: "two" }).confirmation.explains).toEqual([
    expect.stringMatching(/claim one -> claim two, without a restart.*unprotected/),
  ]);
  expect(offer("--eject-cd").refused).toContain("no drive");
  expect(offer("--insert-cd shop/one").refused).toContain("not the name of a claim");
  const both = ["--eject-cd", "--insert-cd one"];
  expect(() => offer(both.join(" "))).toThrow(both[0]);
});

test("--attach and --cd name existing claims, which a disk retains when it grows", () => {
  const before = { disks: [{ name: "root", claimName: "mine" }] };
  expect(specAfter("--disk root=2Gi --attach data=old --cd tools=tools-iso", before).disks).toEqual([
    { name: "root", claimName: "mine", size: "2Gi" },
    { name: "data", claimName: "old" },
    { name: "tools", claimName: "tools-iso", cdrom: true },
  ]);
  expect(["--cd root=iso", "--cd a=x --attach a=y", "--cd a=shop/iso"].map((flags) => offer(flags).refused)).toEqual([
    "the VM has a disk root already: choose another name",
    "the VM has a disk a already: choose another name",
    `"shop/iso" is not the name of a claim in the VM's namespace`,
  ]);
});

test("--cancel leaves the VM with what it has, including earlier resizes", () => {
  const disks = [
    { name: "root", size: "9Gi" },
    { name: "a", size: "1Gi" },
  ];
  expect(specAfter("--cancel", { cpus: 8, disks, restartAt: "2027-01-02T00:00:00Z" })).toEqual({
    cpus: 2,
    disks: [
      { name: "root", size: "1024Mi" },
      { name: "a", state: "Absent" },
    ],
  });
});

test.each([
  ["--disk root=512Mi", "512Mi"],
  ["--disk rot=2Gi", "root"],
  ["--disk root=20", '"20"'],
  ["--add-disk root=2Gi", "root"],
  ["--add-disk Data=2Gi", "Data"],
  ["--cpus 0", "256"],
  ["--cpus 1.000", "256"],
  ["--cpus 0x10", "256"],
  ["--cpus +255", "256"],
  ["--memory 8GB", "2Gi (binary)"],
  ["--memory=-1Gi", '"-1Gi"'],
  ["--memory ++1Gi", '"++1Gi"'],
  ["--add-disk logs=+1Gi", "+ adds only"],
  ["--disk root=+64Ti", "64Ti"],
  ["--instancetype u1.large", "instance type"],
  ["--remove-nic wan", "wan"],
])("%s is refused", (flags, named) => {
  expect(offer(flags).refused).toContain(named);
});

test.each([
  "--disk 2Gi",
  "--restart 2026-01-01T00:00:00Z",
  "--restart 2027-01-02T02:00",
  "--cancel --cpus 2",
  "--restart 2027-02-30T02:00:00Z",
  "--restart 0200",
  "--restart 02:00",
  "--disk root=2Gi,root=3Gi",
])("%s is a usage error", (flags) => {
  expect(() => offer(flags)).toThrow(flags.split(" ")[0]);
});

test("a status from before the request does not end the wait", () => {
  const { evaluate } = offer("--disk root=2Gi");
  const seen = [vmWith({}), vmWith({}, "Growing", 2), vmWith({}, "Applied", 2), vmWith({}, "RolledBack", 2)];
  expect(seen.map((vm) => evaluate(vm).tag)).toEqual(["waiting", "waiting", "done", "refused"]);
});

test.each([
  ["--disk root=+20Gi", { disks: [{ name: "root", size: "21Gi" }] }, "disk root: 1Gi -> 21Gi"],
  ["--disk root=20GiB", { disks: [{ name: "root", size: "20Gi" }] }, "disk root: 1Gi -> 20Gi"],
  ["--memory +1Gi", { memory: "5Gi" }, "memory: 4Gi -> 5Gi"],
  ["--cpus +2", { cpus: 4 }, "CPUs: 2 -> 4"],
  ["--nic lan=wan", { interfaces: [{ name: "lan", network: "wan" }] }, "interface lan: lan -> wan"],
])("%s is stored and printed", (flags, spec, printed) => {
  const { refused, isDecrease, confirmation } = offer(flags);
  expect([refused, isDecrease, specAfter(flags, {})]).toEqual([undefined, false, spec]);
  expect(confirmation.explains[0]).toContain(printed);
});

test.each(["--memory 1Gi", "--memory 4G", "--cpus 1 --memory +1Gi"])("%s is a decrease", (flags) => {
  expect(offer(flags).isDecrease).toBe(true);
});

test.each([
  ["+2w", "2027-01-15T00:00:00.000Z"],
  ["2027-03-01t04:00:00z", "2027-03-01T04:00:00.000Z"],
  ["2027-03-01T04:00+01:00", "2027-03-01T03:00:00.000Z"],
])("--restart %s is %s", (typed, restartAt) => {
  expect(specAfter(`--restart ${typed}`, {})).toEqual({ restartAt });
});

test("the console's form reads amounts and times in the same way", () => {
  const vm = vmWith({});
  const hardware = present(vm.status?.hardware, "hardware");
  const fields = { ...defaultResizeFields(hardware), cpus: "+2", memory: "+1 GiB", "size root": "+512Mi" };
  expect(validateResizeFields(hardware, fields, NOW_MS)).toEqual({});
  expect(offerResize(vm, encodeResizeFields(hardware, fields, NOW_MS)).patch).toMatchObject({
    spec: { hardware: { cpus: 4, memory: "5Gi", disks: [{ name: "root", size: "1536Mi" }] } },
  });
  const wrong = { ...fields, memory: "8GB", restart: "at", restartAt: "2027-02-30T02:00" };
  const message: unknown = expect.any(String);
  expect(validateResizeFields(hardware, wrong, NOW_MS)).toEqual({ memory: message, restartAt: message });
});

test("a switch takes true and false, as in kubectl", () => {
  const { switches, negated } = parseCommandLine(["resize", "db", "--wait=false", "--yes=true"]);
  expect([[...switches], [...negated]]).toEqual([["yes"], ["wait"]]);
});

test.each(["import a --cpus +2", "import a --cpus 1e1"])("%s is ambiguous", (line) => {
  expect(() => parseCommandLine(line.split(" "))).toThrow(line.split(" ")[2]);
});

test.each([
  ["10", 1],
  ["10s", 0],
])("a timeout of %s is ten seconds, with %d warnings", (typed, count) => {
  const { numbers, warnings } = parseCommandLine(["protect", "db", "--detection-timeout", typed]);
  expect([numbers.get("detection-timeout"), warnings.length]).toEqual([10_000, count]);
});
