/** Export and import of what a Windows VM needs, through the real volume server and qemu-img. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { FakeVolumes } from "../../../../test/fixtures/ui/fake-volumes.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { mergeJson, readObject, readText } from "../../../lib/json-merge.ts";
import { run } from "../run.ts";
import type { Terminal } from "../shell/terminal.ts";
import { encodeFirmwareImage } from "../../../lib/firmware-image.ts";

const MIB = 2 ** 20;
const directory = mkdtempSync(join(tmpdir(), "twinrun-windows-"));
let cluster: FakeVolumes;

function write(path: string, content: string | Uint8Array): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

beforeAll(async () => {
  cluster = await FakeVolumes.open(directory);
  const { server } = await cluster.accessOf("alice").read();
  const config = {
    "current-context": "lab",
    contexts: [{ name: "lab", context: { cluster: "lab", namespace: "shop" } }],
    clusters: [{ name: "lab", cluster: { server: server.origin } }],
  };
  write(join(directory, "config"), JSON.stringify(config));
});
afterAll(async () => {
  await cluster.close();
  rmSync(directory, { recursive: true });
});

/** Rejects with the output if the command fails. */
async function twinrun(...words: readonly string[]): Promise<void> {
  const output: string[] = [];
  const log = (text: string): void => void output.push(text);
  const terminal: Partial<Terminal> = {
    paint: plainPalette,
    stderrPaint: plainPalette,
    isInteractive: false,
    print: () => undefined,
    log,
    showProgress: log,
  };
  const workDirectory = words[0] === "import" ? ["--work-dir", join(directory, "work")] : [];
  const status = await run([...words, ...workDirectory, "--image", "twinrun"], {
    terminal: terminal as Terminal,
    environment: { KUBECONFIG: join(directory, "config") },
    ownVersion: "0.1.0",
    signal: new AbortController().signal,
  });
  if (status !== 0) {
    throw new Error(output.join("\n"));
  }
}

test("an OVA carries Secure Boot, the TPM and their state to a VM of another name", async () => {
  const domain = {
    firmware: { bootloader: { efi: { secureBoot: true, persistent: true } } },
    features: { smm: { enabled: true } },
    devices: { tpm: { persistent: true } },
  };
  cluster.putGuest("old", ["system"]);
  const patch = { spec: { virtualMachineTemplate: { spec: { template: { spec: { domain } } } } } };
  cluster.put("protectedvms", mergeJson(cluster.objects.get("protectedvms/shop/old") ?? {}, patch));
  cluster.put("persistentvolumeclaims", {
    metadata: { name: "state", namespace: "shop", labels: { "persistent-state-for": "old" } },
  });
  const [disk, variables, tpm] = [randomBytes(MIB), randomBytes(540_672), randomBytes(7_001)];
  const tpmPath = write(join(cluster.pathOf("state"), "swtpm/1234/tpm2/tpm2-00.permall"), "before the pause");
  write(join(cluster.pathOf("state"), "nvram/old_VARS.fd"), variables);
  write(cluster.pathOf("old-system"), disk);
  cluster.onPause = () => void write(tpmPath, tpm);

  const ova = join(directory, "old.ova");
  await twinrun("export", "old", "-f", ova, "--live", "--yes");
  await twinrun("import", ova, "--name", "new", "--nodes", "node-a,node-b", "--network", "pod");

  const imported = readObject(cluster.objects.get("virtualmachines/shop/new"), "spec", "template", "spec");
  expect(imported).toMatchObject({ domain, volumes: [{ name: "disk" }] });
  expect(cluster.objects.get("protectedvms/shop/new")).toMatchObject({ spec: { virtualMachineRef: { name: "new" } } });
  expect(cluster.objects.get("persistentvolumeclaims/shop/persistent-state-for-new-restored")).toMatchObject({
    metadata: { labels: { "persistent-state-for": "new" } },
  });
  const read = (path: string): Buffer => readFileSync(join(cluster.pathOf("persistent-state-for-new-restored"), path));
  expect(read("nvram/new_VARS.fd").equals(variables)).toBe(true);
  expect(read(`swtpm/${readText(imported, "domain", "firmware", "uuid") ?? ""}/tpm2/tpm2-00.permall`).equals(tpm)).toBe(
    true,
  );
  expect(readFileSync(cluster.pathOf("new-disk")).equals(disk)).toBe(true);
}, 120_000);

test("the images of a recovery point are imported with its firmware state, in any order", async () => {
  const variables = randomBytes(131_072);
  const image = write(
    join(directory, "firmware.raw"),
    encodeFirmwareImage({ variables, needsSmm: true, isCrb: false }),
  );
  const flags = ["--name", "copy", "--nodes", "node-a,node-b", "--memory", "1Gi"];
  await expect(twinrun("import", image, ...flags)).rejects.toThrow("firmware");
  await twinrun("import", image, write(join(directory, "root.raw"), Buffer.alloc(1024)), ...flags);
  expect(readObject(cluster.objects.get("virtualmachines/shop/copy"), "spec", "template", "spec")).toMatchObject({
    domain: { firmware: { bootloader: { efi: { secureBoot: true } } } },
    volumes: [{ name: "disk" }],
  });
  expect(
    readFileSync(join(cluster.pathOf("persistent-state-for-copy-restored"), "nvram/copy_VARS.fd")).equals(variables),
  ).toBe(true);
}, 120_000);

test.each([
  ["iso9660", "CD001", ""],
  ["udf", "BEA01", ""],
  ["hybrid", "CD001", "\x55\xaa"],
])(
  "an installer (%s) becomes a volume, and never a VM's disk",
  async (name, signature, bootSignature) => {
    const iso = Buffer.alloc(MIB);
    iso.write(signature, 32_769);
    iso.write(bootSignature, 510, "latin1");
    const path = write(join(directory, `${name}.img`), iso);
    const asVm = ["--name", name, "--nodes", "node-a,node-b", "--memory", "4Gi", "--format", "raw"];
    await expect(twinrun("import", path, ...asVm)).rejects.toThrow("DVD");
    await expect(
      twinrun("import", write(join(directory, "disk.raw"), Buffer.alloc(1024)), path, ...asVm),
    ).rejects.toThrow("DVD");
    await twinrun("import", path, "--name", name);
    expect(readFileSync(cluster.pathOf(name)).equals(iso)).toBe(true);
    expect(cluster.listNames("protectedvms")).not.toContain(name);
  },
  120_000,
);
