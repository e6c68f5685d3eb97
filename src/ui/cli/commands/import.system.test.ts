/** `import` and `export` against a fake API server, up to the start of the transfer. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildSampleCluster } from "../../../../test/console/sample-clusters.ts";
import { FakeApiServer } from "../../../../test/fixtures/cluster/fake-api-server.ts";
import { listOvaParts } from "../../../transfer/core/ova-writer.ts";
import { listVmdkParts } from "../../../transfer/core/vmdk-writer.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";
import { buildPartitionedDisk, type DiskLayout } from "../../../../test/fixtures/partitioned-disk.ts";
import { encodeOvf } from "../../../transfer/core/ovf-writer.ts";

const directory = mkdtempSync(join(tmpdir(), "twinrun-import-"));
const write = (name: string, content: string | Uint8Array): string => {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
};
const disk = write("disk.raw", Buffer.alloc(1024));
let api: FakeApiServer;

beforeAll(async () => {
  api = await FakeApiServer.open({ "": "alice" });
  api.put(...buildSampleCluster({ nowMs: Date.now() }));
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: api.url.origin } }],
  };
  write("config", JSON.stringify(config));
});
afterEach(() => {
  jest.restoreAllMocks();
});
afterAll(async () => {
  await api.close();
  rmSync(directory, { recursive: true });
});

async function twinrun(...words: readonly string[]) {
  const [output, printed]: [string[], string[]] = [[], []];
  const log = (text: string): void => void output.push(text);
  const print = (texts: readonly string[]): void => void printed.push(...texts);
  const terminal = {
    paint: plainPalette,
    stderrPaint: plainPalette,
    isInteractive: false,
    print,
    log,
    showProgress: log,
  };
  const status = await run(words, {
    terminal: terminal as Partial<Terminal> as Terminal,
    environment: { KUBECONFIG: join(directory, "config") },
    ownVersion: "0.1.0",
    signal: new AbortController().signal,
  });
  return { status, output: output.join("\n"), printed: printed.join("\n") };
}

const GUEST = ["--name", "imported", "--nodes", "node-a,node-b", "--memory", "1Gi"];

test("a dry run's output is a template that yields the same objects", async () => {
  const first = await twinrun("import", disk, ...GUEST, "--disk-bus", "sata", "--dry-run");
  expect(first).toMatchObject({ status: 0, printed: expect.stringContaining("bus: sata") });
  const second = await twinrun("import", disk, "--template", write("dry.yaml", first.printed), "--dry-run");
  expect(second).toEqual(first);
});

test.each([
  {
    what: "no YAML",
    text: "spec: [\n",
    message: ["--template", "YAML", "template.yaml", "2"],
  },
  { what: "empty", text: "", message: ["--template", "ProtectedVM"] },
  {
    what: "of two guests",
    text: "kind: ProtectedVM\n---\nkind: ProtectedVM\n",
    message: ["--template", "ProtectedVM", "template.yaml", "2"],
  },
])("a template that is $what is refused with a clear message", async ({ text, message }) => {
  const { output } = await twinrun("import", disk, ...GUEST, "--template", write("template.yaml", text));
  expect(output).toEqual(textWith(message));
});

test.each([
  { flags: ["--memory", "2GB"], message: [] },
  { flags: ["--network", "Office-LAN"], message: "--network" },
  { flags: ["--nodes", "node-a,node-x"], message: "node-x" },
])(
  "[import-invalid-flags] an import with $flags is refused before a disk is read or a volume is made",
  async ({ flags, message }) => {
    const before = api.objects.length;
    const { output } = await twinrun("import", disk, ...GUEST, ...flags, "--work-dir", directory, "--image", "twinrun");
    expect(output).toEqual(textWith(message));
    expect(api.objects).toHaveLength(before);
  },
);

test("a directory is refused with what to name instead", async () => {
  expect((await twinrun("import", directory, ...GUEST)).output).toEqual(textWith());
});

test.each([
  { what: "a VMDK, before checksums", content: Buffer.concat(listVmdkParts<Uint8Array>(2 ** 20, [])), hasSums: true },
  { what: "a raw disk, before a volume is made", content: Buffer.alloc(1024), hasSums: false },
])("a missing qemu-img is reported for an OVA with $what", async ({ content, hasSums }) => {
  const machine = { name: "web", cores: 1, memoryBytes: 2 ** 30, isEfi: false, networks: [] };
  const disks = [{ content, fileBytes: content.length, virtualBytes: 2 ** 20, sum: "0".repeat(64) }];
  const parts = listOvaParts(machine, disks, 0);
  // The descriptor and the manifest are three parts each: header, content and padding.
  const ova = write("web.ova", Buffer.concat(hasSums ? parts : parts.toSpliced(3, 3)));
  jest.replaceProperty(process, "env", { ...process.env, PATH: directory });
  const { output } = await twinrun("import", ova, ...GUEST, "--work-dir", directory, "--image", "twinrun");
  expect(output).toEqual(textWith("qemu-img"));
});

test.each([
  { what: "is a folder", name: "exports.ova", message: [] },
  { what: "lies in no folder", name: "missing/web.ova", message: "missing" },
])("an export to a file that $what is refused at once", async ({ name, message }) => {
  mkdirSync(join(directory, "exports.ova"), { recursive: true });
  expect((await twinrun("export", "imported", "-f", join(directory, name))).output).toEqual(textWith(message));
});

const WINDOWS = { gpt: ["efi", "reserved", "ntfs"] };
const LARGE_SECTORS = { gpt: ["efi", "linux"], sectorBytes: 4096 };

/** `format` is that of qemu-img, with its options. */
function writeImage(layout: DiskLayout, format = "raw"): string {
  const [source, path] = [write("source.raw", buildPartitionedDisk(layout)), join(directory, "image")];
  execFileSync("qemu-img", ["convert", "-f", "raw", "-O", ...format.split(" "), source, path]);
  return path;
}

async function previewHardware(...words: readonly string[]): Promise<string> {
  const { status, output, printed } = await twinrun("import", ...words, ...GUEST, "--dry-run");
  return status === 0 ? (printed.match(/efi|logical: \d+|(bus|model): \w+/g) ?? []).toSorted().join(", ") : output;
}

test.each([
  "raw",
  "qcow2 -c -o compression_type=zstd",
  "vmdk -o subformat=streamOptimized",
  "vpc",
  "vpc -o subformat=fixed",
  "vhdx",
])("a Windows disk gets UEFI and devices for which it has drivers: %s", async (format) => {
  expect(await previewHardware(writeImage(WINDOWS, format))).toBe("bus: sata, efi, model: e1000e");
});

test.each<[string, DiskLayout, DiskLayout]>([
  ["generation 2", { gpt: ["reserved", "ntfs"], hasBootCode: true }, WINDOWS],
  ["generation 1", { mbr: ["ntfs"], hasBootCode: true }, { mbr: ["ntfs*"], hasBootCode: true }],
  ["Linux", { mbr: [] }, { mbr: ["linux"], hasBootCode: true }],
])("a data disk before the boot disk is reported before the copy: %s", async (_, dataLayout, bootLayout) => {
  const [data, boot] = [
    write("data.raw", buildPartitionedDisk(dataLayout)),
    write("os.raw", buildPartitionedDisk(bootLayout)),
  ];
  const note = expect.stringContaining("disk 2 has one: name the boot disk first");
  expect(await twinrun("import", data, boot, ...GUEST, "--dry-run")).toMatchObject({ status: 0, output: note });
  expect(await twinrun("import", boot, data, ...GUEST, "--dry-run")).not.toMatchObject({ output: note });
});

test("flags win over the disk, and an OVF only where it names the firmware", async () => {
  const image = writeImage(WINDOWS, "vmdk");
  expect(await previewHardware(image, "--firmware", "bios", "--disk-bus", "virtio", "--nic-model", "virtio")).toBe(
    "bus: virtio",
  );
  const disks = [{ file: "image", fileBytes: statSync(image).size, virtualBytes: 6 * 2 ** 20 }];
  const ovf = encodeOvf({ name: "vm", cores: 1, memoryBytes: 2 ** 30, isEfi: false, networks: [], disks });
  const preview = (text: string): Promise<string> => previewHardware(write("vm.ovf", text));
  expect(await preview(ovf)).toBe("bus: sata, efi, model: e1000e");
  expect(
    await preview(ovf.replace("</VirtualHardwareSection>", '<vmw:Config vmw:key="firmware" vmw:value="bios"/>$&')),
  ).toBe("bus: sata, model: e1000e");
});

test("a disk that is partitioned for 4 KiB sectors gets them, or is refused if it could not be used", async () => {
  const image = writeImage(LARGE_SECTORS, "qcow2");
  expect(await previewHardware(image)).toBe("bus: virtio, efi, logical: 4096");
  expect(await previewHardware(disk, image)).toBe("bus: virtio, bus: virtio, logical: 4096");
  expect(await previewHardware(image, "--disk-bus", "sata")).toEqual(textWith("4 KiB", "--disk-bus virtio"));
  expect(await previewHardware(image, "--firmware", "bios")).toEqual(textWith("4 KiB", "--firmware efi"));
});
