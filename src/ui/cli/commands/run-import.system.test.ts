/** `import` and `export` against a fake API server, up to the start of the transfer. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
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
