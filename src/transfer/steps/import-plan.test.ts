import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import type { OvfMachine } from "../core/ovf.ts";
import { type Json, readPath } from "../../lib/json-merge.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { parseCommandLine } from "../../ui/cli/command-line.ts";
import { decideCopy, type FoundVolume, parseImportSpec, planImport } from "./import-plan.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const disk = { virtualBytes: 10 * GIB, identity: "0a1b2c3d" };
const ovf: OvfMachine = {
  name: "Web Server 01",
  cores: 4,
  memoryBytes: 2 * GIB,
  isEfi: true,
  isWindows: false,
  networks: ["VM Network"],
  disks: [{ tag: "file", file: "a.vmdk" }],
  diskController: undefined,
  extras: [],
  configuration: undefined,
};

type Given = {
  readonly flags?: readonly string[];
  readonly machine?: OvfMachine;
  readonly template?: Json;
  readonly disksCount?: number;
};

function plan({ flags = [], machine, template = {}, disksCount = 1 }: Given): ReturnType<typeof planImport> {
  const invocation = parseCommandLine(["import", "a.qcow2", "--nodes", "node-a,node-b", ...flags]);
  const options = parseImportSpec(invocation, { namespace: "shop", machine, template });
  return planImport(
    options,
    Array.from({ length: disksCount }, () => disk),
  );
}

const reported = (given: Given): string => outcomeOf(() => (plan(given), "taken"));

const outcomeOf = (attempt: () => string): string => {
  try {
    return attempt();
  } catch (error) {
    if (error instanceof CliFailure) {
      return `${error.detail.code}: ${error.message}`;
    }
    throw error;
  }
};

const named = ["--name", "web", "--memory", "2Gi"];
const instancePath = ["spec", "virtualMachineTemplate", "spec", "template", "spec"];

test("a disk and a command line", () => {
  const { volumes, vm, notes } = plan({ flags: named });
  expect(volumes.map(({ object }) => object)).toEqual([
    {
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
      metadata: { name: "web-disk", namespace: "shop", annotations: { "twinrun.dev/import-of": "0a1b2c3d" } },
      spec: {
        accessModes: ["ReadWriteOnce"],
        resources: { requests: { storage: String(Math.ceil(10240 * 1.06) * MIB) } },
      },
    },
  ]);
  expect(vm).toEqual({
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { name: "web", namespace: "shop" },
    spec: {
      mode: "FaultTolerant",
      placement: { nodes: ["node-a", "node-b"] },
      virtualMachineTemplate: {
        spec: {
          template: {
            spec: {
              domain: {
                cpu: { cores: 1 },
                memory: { guest: "2Gi" },
                devices: {
                  disks: [{ name: "disk", bootOrder: 1, disk: { bus: "virtio" } }],
                  interfaces: [{ name: "net1", masquerade: {} }],
                },
              },
              volumes: [{ name: "disk", persistentVolumeClaim: { claimName: "web-disk" } }],
              networks: [{ name: "net1", pod: {} }],
            },
          },
        },
      },
    },
  });
  expect(notes).toEqual([textWith()]);
});

test("[import-plain-claim] the volume is a plain claim with an access mode, of the given class and size", () => {
  const flags = [...named, "--storage-class", "fast", "--size", "20Gi"];
  const { volumes, vm } = plan({ flags });
  expect(volumes[0]?.object).toMatchObject({
    kind: "PersistentVolumeClaim",
    spec: {
      accessModes: ["ReadWriteOnce"],
      storageClassName: "fast",
      resources: { requests: { storage: String(Math.ceil(20480 * 1.06) * MIB) } },
    },
  });
  expect(readPath(vm, ...instancePath, "volumes")).toEqual([
    { name: "disk", persistentVolumeClaim: { claimName: "web-disk" } },
  ]);
  expect(readPath(vm, "spec", "storage", "second")).toEqual({ storageClassName: "fast" });
});

test("[import-ovf-settings] the OVF's settings, and overrides from the command line", () => {
  const flags = ["--network", "lan", "--cpus", "2", "--disk-bus", "sata", "--nic-model", "e1000e"];
  const { vm, volumes } = plan({ machine: ovf, flags, disksCount: 2 });
  expect(volumes.map(({ claim }) => claim)).toEqual(["web-server-01-disk", "web-server-01-disk2"]);
  expect(readPath(vm, ...instancePath)).toMatchObject({
    domain: {
      cpu: { cores: 2 },
      memory: { guest: "2048Mi" },
      firmware: { bootloader: { efi: { secureBoot: false } } },
      devices: {
        disks: [
          { name: "disk", bootOrder: 1, disk: { bus: "sata" } },
          { name: "disk2", disk: { bus: "sata" } },
        ],
        interfaces: [{ name: "net1", model: "e1000e", bridge: {} }],
      },
    },
    networks: [{ name: "net1", multus: { networkName: "lan" } }],
  });
});

describe("[import-ovf-hardware] hardware that the OVF names", () => {
  test.each<{ what: string; machine: Partial<OvfMachine>; flags?: readonly string[]; bus: string; message?: Names }>([
    { what: "nothing", machine: {}, bus: "virtio" },
    {
      what: "SATA",
      machine: { diskController: "sata" },
      bus: "sata",
      message: ["SATA", "--disk-bus virtio"],
    },
    { what: "virtio-scsi", machine: { diskController: "virtio-scsi" }, bus: "scsi" },
    { what: "another adapter", machine: { diskController: "another" }, bus: "virtio", message: /--disk-bus sata/ },
    {
      what: "[import-windows-sata] another, for Windows",
      machine: { diskController: "another", isWindows: true },
      bus: "sata",
      message: /Windows/,
    },
    { what: "what the user says", machine: { diskController: "sata" }, flags: ["--disk-bus", "virtio"], bus: "virtio" },
  ])("$what: $bus", ({ machine, flags = [], bus, message }) => {
    const { vm, notes } = plan({ machine: { ...ovf, ...machine }, flags: ["--network", "lan", ...flags] });
    expect(readPath(vm, ...instancePath, "domain", "devices", "disks")).toMatchObject([{ disk: { bus } }]);
    const reported = notes.filter((note) => /disk/.test(note));
    expect(reported).toEqual(message === undefined ? [] : [textWith(message)]);
  });

  test("Windows gets a NIC that it has a driver for", () => {
    const { vm } = plan({ machine: { ...ovf, isWindows: true }, flags: ["--network", "lan"] });
    expect(readPath(vm, ...instancePath, "domain", "devices", "interfaces")).toMatchObject([{ model: "e1000e" }]);
  });

  test("unsupported features are reported", () => {
    const { notes } = plan({ machine: { ...ovf, extras: ["tpm", "properties"] }, flags: ["--network", "lan"] });
    expect(notes).toEqual([textWith("TPM"), expect.stringMatching(/properties.*--template/)]);
  });

  test("NICs without a network are reported", () => {
    const { notes } = plan({ machine: { ...ovf, networks: ["Office", "Backup"] }, flags: ["--network", "lan"] });
    expect(notes).toEqual([textWith("2", "Office", "Backup", "1")]);
  });

  test("the selected configuration is reported", () => {
    const configuration = { chosen: "usual", all: ["tiny", "usual"] };
    const { notes } = plan({ machine: { ...ovf, configuration }, flags: ["--network", "lan"] });
    expect(notes).toEqual([textWith("tiny, usual", "--configuration")]);
  });
});

test("a name with letters that names of objects cannot have", () => {
  const { vm } = plan({ machine: { ...ovf, name: "Prüfstand Nº 1" }, flags: ["--network", "lan"] });
  expect(vm.metadata.name).toBe("prufstand-no-1");
});

/** The smallest volume on which ext4 (mkfs.ext4 -m0) has space for the disk, in MiB, as measured. */
test.each([
  { disk: 1, least: 3 },
  { disk: 64, least: 74 },
  { disk: 112, least: 126 },
  { disk: 300, least: 331 },
  { disk: 400, least: 439 },
  { disk: 512, least: 538 },
])("[import-volume-size] a disk of $disk MiB gets a volume of $least MiB at least", ({ disk: mib, least }) => {
  const invocation = parseCommandLine(["import", "a.qcow2", "--nodes", "node-a,node-b", ...named]);
  const options = parseImportSpec(invocation, { namespace: "shop", machine: undefined, template: {} });
  const claim = planImport(options, [{ virtualBytes: mib * MIB, identity: "a" }]).volumes[0]?.object;
  const requested = Number(readPath(claim, "spec", "resources", "requests", "storage")) / MIB;
  expect(requested).toBeGreaterThanOrEqual(least);
});

const template = {
  kind: "ProtectedVM",
  metadata: { name: "old", labels: { team: "blue" } },
  spec: {
    placement: { nodes: ["node-b", "node-c"] },
    checkpoint: { maxAddedLatencyMs: 20 },
    virtualMachineTemplate: {
      spec: {
        template: {
          spec: {
            domain: {
              cpu: { sockets: 2 },
              memory: { guest: "4Gi" },
              devices: { disks: [{ name: "settings", disk: {} }], interfaces: [{ name: "lan", bridge: {} }] },
            },
            networks: [{ name: "lan", multus: { networkName: "lan" } }],
            volumes: [{ name: "settings", cloudInitNoCloud: { userData: "#cloud-config" } }],
          },
        },
      },
    },
  },
};

test("a template keeps what the command line does not say", () => {
  const { vm } = plan({ template, flags: ["--name", "new"] });
  expect(vm.metadata).toEqual({ name: "new", namespace: "shop", labels: { team: "blue" } });
  expect(readPath(vm, "spec", "checkpoint")).toEqual({ maxAddedLatencyMs: 20 });
  expect(readPath(vm, ...instancePath)).toEqual({
    domain: {
      cpu: { sockets: 2 },
      memory: { guest: "4Gi" },
      devices: {
        disks: [
          { name: "disk", bootOrder: 1, disk: { bus: "virtio" } },
          { name: "settings", disk: {} },
        ],
        interfaces: [{ name: "lan", bridge: {} }],
      },
    },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    volumes: [
      { name: "disk", persistentVolumeClaim: { claimName: "new-disk" } },
      { name: "settings", cloudInitNoCloud: { userData: "#cloud-config" } },
    ],
  });
});

describe("the command line wins over the template, and the template over the OVF", () => {
  const efi = { efi: { secureBoot: false } };
  const small = { requests: { cpu: "2", memory: "1Gi" } };
  const onSata = { disks: [{ name: "disk", serial: "S1", disk: { bus: "sata" } }] };
  const nics = { interfaces: [{ name: "lan", bridge: {}, model: "virtio" }] };
  test.each<{ what: string; own: Json; flags?: readonly string[]; hasOvf?: false; path: string; is: unknown }>([
    {
      what: "--cpus counts all CPUs",
      own: { cpu: { sockets: 2, threads: 2, model: "Haswell" } },
      flags: ["--cpus", "6"],
      path: "cpu",
      is: { cores: 6, model: "Haswell" },
    },
    {
      what: "a model is no count",
      own: { cpu: { model: "Haswell" } },
      path: "cpu",
      is: { cores: 4, model: "Haswell" },
    },
    { what: "CPUs as resources", own: { resources: small }, hasOvf: false, path: "cpu", is: undefined },
    { what: "memory as a resource", own: { resources: small }, path: "memory", is: undefined },
    {
      what: "the most memory is not the memory",
      own: { memory: { maxGuest: "2Gi" } },
      path: "memory.guest",
      is: "2048Mi",
    },
    {
      what: "--firmware bios",
      own: { firmware: { bootloader: efi } },
      flags: ["--firmware", "bios"],
      path: "firmware.bootloader.efi",
      is: undefined,
    },
    {
      what: "--firmware efi",
      own: { firmware: { bootloader: { bios: {} } } },
      flags: ["--firmware", "efi"],
      path: "firmware.bootloader",
      is: efi,
    },
    {
      what: "the template's BIOS",
      own: { firmware: { bootloader: { bios: {} } } },
      path: "firmware.bootloader",
      is: { bios: {} },
    },
    {
      what: "what the template says of an imported disk",
      own: { devices: onSata },
      path: "devices.disks",
      is: [{ name: "disk", serial: "S1", disk: { bus: "sata" }, bootOrder: 1 }],
    },
    {
      what: "--disk-bus",
      own: { devices: onSata },
      flags: ["--disk-bus", "scsi"],
      path: "devices.disks",
      is: [{ name: "disk", serial: "S1", disk: { bus: "scsi" }, bootOrder: 1 }],
    },
    {
      what: "--nic-model",
      own: { devices: nics },
      flags: ["--nic-model", "e1000e"],
      path: "devices.interfaces",
      is: [{ name: "lan", bridge: {}, model: "e1000e" }],
    },
  ])("$what", ({ own, flags = [], hasOvf = true, path, is }) => {
    const spec = { virtualMachineTemplate: { spec: { template: { spec: { domain: own } } } } };
    const { vm } = plan({
      template: { spec },
      flags: ["--name", "web", ...flags],
      ...(hasOvf ? { machine: ovf } : {}),
    });
    expect(readPath(vm, ...instancePath, "domain", ...path.split("."))).toEqual(is);
  });
});

describe("a volume of an earlier import of the same image", () => {
  const [volume] = plan({ flags: named }).volumes;
  const claimOf = (annotations: Readonly<Record<string, string>>): FoundVolume["claim"] => ({
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name: "web-disk", namespace: "shop", annotations },
  });
  const partial = claimOf({ "twinrun.dev/import-of": "0a1b2c3d" });
  const complete = claimOf({ "twinrun.dev/import-of": "0a1b2c3d", "twinrun.dev/imported": "0a1b2c3d" });
  const podOn = (claimName: string, phase = "Running", labels = {}): PodView => ({
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "virt-launcher-web", namespace: "shop", labels },
    spec: {
      volumes: [
        { name: "scratch", emptyDir: {} },
        { name: "disk", persistentVolumeClaim: { claimName } },
      ],
    },
    status: { phase },
  });

  test.each<{ what: string; given: Partial<FoundVolume>; does: string }>([
    { what: "there is none yet", given: {}, does: "copies" },
    { what: "it was interrupted", given: { claim: partial }, does: "copies" },
    { what: "it is complete: a guest may have written to it", given: { claim: complete }, does: "keeps" },
    { what: "it is complete and to be overwritten", given: { claim: complete, isOverwriting: true }, does: "copies" },
    { what: "it holds another image", given: { claim: claimOf({ "twinrun.dev/imported": "ffff" }) }, does: "copies" },
    { what: "a pod uses another volume", given: { claim: partial, pods: [podOn("db-disk")] }, does: "copies" },
    {
      what: "a pod that used it has ended",
      given: { claim: partial, pods: [podOn("web-disk", "Failed")] },
      does: "copies",
    },
    {
      what: "CDI still makes it",
      given: { claim: partial, pods: [podOn("web-disk", "Running", { app: "containerized-data-importer" })] },
      does: "copies",
    },
    {
      what: "a pod uses it",
      given: { claim: complete, isOverwriting: true, pods: [podOn("web-disk")] },
      does: "Refused: pod virt-launcher-web uses volume web-disk: give another --name, or stop its workload first",
    },
  ])("$what", ({ given, does }) => {
    if (volume === undefined) {
      throw new Error("a disk has a volume");
    }
    const found = { volume, claim: undefined, pods: [], isOverwriting: false, ...given };
    expect(outcomeOf(() => (decideCopy(found) ? "copies" : "keeps"))).toBe(does);
  });
});

describe("refused", () => {
  test.each<{ what: string; given: Given; message: Names }>([
    { what: "no name", given: { flags: ["--memory", "1Gi"] }, message: ["UsageWrong", "--name"] },
    { what: "no memory", given: { flags: ["--name", "web"] }, message: ["UsageWrong", "--memory"] },
    {
      what: "one node",
      given: { flags: [...named, "--nodes", "node-a"] },
      message: ["UsageWrong", "--nodes A,B"],
    },
    {
      what: "an OVF's networks unnamed",
      given: { machine: ovf },
      message: "VM Network",
    },
    ...["2GB", "0", "512", "+2Gi"].map((memory) => ({
      what: `a memory of ${memory}`,
      given: { flags: ["--name", "web", "--memory", memory] },
      message: ["UsageWrong", "2Gi", "512Mi", "--memory"],
    })),
    {
      what: "a network that cannot be",
      given: { flags: [...named, "--network", "Office-LAN"] },
      message: ["UsageWrong", "--network", '"Office-LAN"'],
    },
    { what: "no size", given: { flags: [...named, "--size", "large"] }, message: ["--size", "2Gi"] },
    {
      what: "no bus",
      given: { flags: [...named, "--disk-bus", "ide"] },
      message: ["--disk-bus", "virtio", "sata", "scsi"],
    },
    {
      what: "a template that cannot be protected",
      given: {
        flags: named,
        template: {
          spec: {
            virtualMachineTemplate: {
              spec: { template: { spec: { domain: { devices: { autoattachVSOCK: true } } } } },
            },
          },
        },
      },
      message: ["Refused", "vsock"],
    },
  ])("$what", ({ given, message }) => {
    expect(reported(given)).toEqual(textWith(message));
  });
});

test("a Windows disk without an OVF gets sata and e1000e", () => {
  const invocation = parseCommandLine([
    "import",
    "a.qcow2",
    "--nodes",
    "node-a,node-b",
    "--name",
    "a",
    "--memory",
    "2Gi",
  ]);
  const traits = [{ isWindows: true, needsEfi: false, mayBoot: true, sectorBytes: 512 } as const];
  const inputs = { namespace: "shop", machine: undefined, template: {}, traits };
  expect(parseImportSpec(invocation, inputs)).toMatchObject({ diskBus: "sata", nicModel: "e1000e" });
});
