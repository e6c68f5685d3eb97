import { expect, test } from "@jest/globals";
import { type HardwareSpec, hardwareSpec, type HardwareStatus } from "../../../api/hardware-spec.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { mergeJson, readObject } from "../../../lib/json-merge.ts";
import type { GuestChange } from "../../core/guest-changes.ts";
import { offerResize } from "../../core/resize-request.ts";
import { parseCommandLine } from "../shell/command-line.ts";
import { parseResizeFlags } from "./run-resize.ts";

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

const offer = (flags: string, before: HardwareSpec = {}): GuestChange =>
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
  ["--instancetype u1.large", "instance type"],
  ["--remove-nic wan", "wan"],
])("%s is refused", (flags, named) => {
  expect(offer(flags).refused).toContain(named);
});

test.each(["--disk 2Gi", "--restart 2026-01-01T00:00:00Z", "--restart 2027-01-02T02:00", "--cancel --cpus 2"])(
  "%s is a usage error",
  (flags) => {
    expect(() => offer(flags)).toThrow(flags.split(" ")[0]);
  },
);

test("a status from before the request does not end the wait", () => {
  const { evaluate } = offer("--disk root=2Gi");
  const seen = [vmWith({}), vmWith({}, "Growing", 2), vmWith({}, "Applied", 2), vmWith({}, "RolledBack", 2)];
  expect(seen.map((vm) => evaluate(vm).tag)).toEqual(["waiting", "waiting", "done", "refused"]);
});
