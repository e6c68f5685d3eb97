/** Real-world OVA and OVF layouts, up to the point where qemu-img inspects the disks. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, textWith, varying } from "../../../test/fixtures/messages.ts";
import type { SourceDisk } from "../files/image-search.ts";
import { encodeOvf } from "../core/ovf-writer.ts";
import { present } from "../../lib/assert.ts";
import { findImages, inspectImages } from "./image-source.ts";
import { encodeTar, type TarFile } from "./tar.ts";
import { assertConvertible, provideRawDisk } from "./work-directory.ts";

const DISK = Buffer.alloc(1024, "a disk of an OVF need not begin like one ");
const { signal } = new AbortController();

let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-ovf-"));
});
afterAll(() => {
  rmSync(directory, { recursive: true });
});

const ovfOf = (href: string): string =>
  encodeOvf({
    name: "ledger",
    cores: 2,
    memoryBytes: 2 ** 30,
    isEfi: false,
    networks: [],
    disks: [{ file: href, fileBytes: DISK.length, virtualBytes: DISK.length }],
  });
const sum = (content: string | Uint8Array): string => createHash("sha256").update(content).digest("hex");
const line = (name: string, content: string | Uint8Array): string => `SHA2-256(${name})= ${sum(content)}\n`;

async function inspect(path: string, printed: string[] = []): Promise<readonly SourceDisk[]> {
  const source = await findImages([path], {
    expectedFormat: undefined,
    virtualBytesMax: undefined,
    configuration: undefined,
  });
  return inspectImages(source, { signal, print: (text) => printed.push(text) });
}

/** Every file is in the manifest, so that what is found is also checked. */
function pack(name: string, files: readonly TarFile[]): string {
  const path = join(directory, name);
  writeFileSync(path, encodeTar(files, 0));
  return path;
}

describe("an archive", () => {
  const ledger = (href: string): TarFile => ({ path: "ledger.ovf", content: ovfOf(href) });
  const decomposed = "Pru\u0308fstand.vmdk";
  test.each<{ what: string; files: readonly TarFile[]; disk: string }>([
    {
      what: "[ova-manifest] of plain names",
      files: [ledger("disk.vmdk"), { path: "disk.vmdk", content: DISK }],
      disk: "disk.vmdk",
    },
    {
      what: "[ova-unicode] with letters that are not English",
      files: [ledger("Prüfstand.vmdk"), { path: "Prüfstand.vmdk", content: DISK }],
      disk: "Prüfstand.vmdk",
    },
    {
      what: "[ova-unicode-nfd] whose letters a Mac took apart",
      files: [ledger("Prüfstand.vmdk"), { path: decomposed, content: DISK }],
      disk: decomposed,
    },
    {
      what: "[ova-uris] whose descriptor has URIs",
      files: [ledger("main%20ledger.vmdk"), { path: "main ledger.vmdk", content: DISK }],
      disk: "main ledger.vmdk",
    },
    {
      what: "with a percent sign in a name",
      files: [ledger("100%.vmdk"), { path: "100%.vmdk", content: DISK }],
      disk: "100%.vmdk",
    },
    {
      what: "[ova-macos] packed with its folder, on a Mac",
      files: [
        { path: "export/._ledger.ovf", content: "attributes" },
        { path: "export/ledger.ovf", content: ovfOf("disk.vmdk") },
        { path: "export/disk.vmdk", content: DISK },
      ],
      disk: "export/disk.vmdk",
    },
    {
      what: "[ovf-utf16] with a descriptor in UTF-16",
      files: [
        { path: "ledger.ovf", content: Buffer.from(`\ufeff${ovfOf("disk.vmdk")}`, "utf16le") },
        { path: "disk.vmdk", content: DISK },
      ],
      disk: "disk.vmdk",
    },
  ])("$what", async ({ files, disk }) => {
    const [ovf] = files.filter(({ path }) => /(^|\/)[^.][^/]*ovf$/.test(path));
    const manifest = line("ledger.ovf", ovf?.content ?? "") + line(disk.replace(/^.*\//, ""), DISK);
    const path = pack("a.ova", [...files, { path: (ovf?.path ?? "").replace(/ovf$/, "mf"), content: manifest }]);
    const printed: string[] = [];
    expect(await inspect(path, printed)).toMatchObject([{ name: disk, contentBytes: DISK.length }]);
    expect(printed).toEqual([`checking ${ovf?.path ?? ""}`, `checking ${disk}`]);
  });

  test("[ova-v7-tar] in the V7 tar format", async () => {
    const archive = encodeTar([ledger("disk.vmdk"), { path: "disk.vmdk", content: DISK }], 0);
    for (let at = archive.indexOf("ustar"); at >= 0; at = archive.indexOf("ustar")) {
      const header = archive.subarray(at - 257, at + 255);
      header.fill(0, 257);
      header.write("        ", 148);
      const total = header.reduce((before, byte) => before + byte, 0);
      header.write(`${total.toString(8).padStart(6, "0")}\0 `, 148);
    }
    writeFileSync(join(directory, "oldest.ova"), archive);
    expect(await inspect(join(directory, "oldest.ova"))).toHaveLength(1);
  });
});

describe("a directory, as vSphere exports it", () => {
  const write = (folder: string, files: Readonly<Record<string, string | Buffer>>): string => {
    mkdirSync(join(directory, folder));
    for (const [name, content] of Object.entries(files)) {
      writeFileSync(join(directory, folder, name), content);
    }
    return join(directory, folder, "ledger.ovf");
  };

  test.each<{ encoding: BufferEncoding; cause: string }>([
    { encoding: "utf16le", cause: "UTF-16 without a byte order mark" },
    { encoding: "latin1", cause: "Windows-1252" },
  ])("a descriptor in $cause is refused, and not taken for a disk", async ({ encoding, cause }) => {
    const ovf = Buffer.from(`${ovfOf("disk.vmdk")}<!-- Prüfstand -->`, encoding);
    await expect(inspect(write(encoding, { "ledger.ovf": ovf, "disk.vmdk": DISK }))).rejects.toThrow(cause);
  });

  test("[ovf-directory] its files are found beside the descriptor, and checked", async () => {
    const ovf = ovfOf("disk.vmdk");
    const sums = line("ledger.ovf", ovf) + line("disk.vmdk", DISK);
    const path = write("whole", {
      "ledger.ovf": ovf,
      "disk.vmdk": DISK,
      "ledger.mf": sums,
      "another.mf": "of another",
    });
    const printed: string[] = [];
    expect(await inspect(path, printed)).toMatchObject([{ location: { path: join(directory, "whole", "disk.vmdk") } }]);
    expect(printed).toEqual([textWith("ledger.ovf"), textWith("disk.vmdk")]);
    writeFileSync(join(directory, "whole", "disk.vmdk"), Buffer.alloc(1024));
    await expect(inspect(path)).rejects.toThrow(failureWith("Refused", "disk.vmdk"));

    writeFileSync(join(directory, "whole", "ledger.mf"), line("ledger.ovf", ovfOf("disk.vmdk")));
    printed.length = 0;
    await expect(inspect(path, printed)).rejects.toThrow(failureWith("Refused", "disk.vmdk"));
    expect(printed).toEqual([]); // Nothing was hashed first.
  });

  test.each([
    { what: "of another folder", folder: "up", href: "../whole/disk.vmdk" },
    { what: "of the machine it is read on", folder: "root", href: "/etc/passwd" },
    { what: "that a link leads to", folder: "link", href: "link.vmdk" },
    { what: "that is not there", folder: "missing", href: "disk.vmdk" },
  ])("a file $what is not read", async ({ folder, href }) => {
    const path = write(folder, { "ledger.ovf": ovfOf(href) });
    symlinkSync("/etc/passwd", join(directory, folder, "link.vmdk"));
    await expect(inspect(path)).rejects.toThrow(failureWith("Refused"));
  });
});

test("[blank-disk-sparse] an empty disk becomes a file of its size that takes no space", async () => {
  const blank = "<Disk ovf:diskId='disk1' ovf:capacity='3' ovf:capacityAllocationUnits='byte * 2^30'/>";
  const path = pack("blank.ova", [{ path: "a.ovf", content: ovfOf("disk.vmdk").replace(/<Disk [^>]*>/, blank) }]);
  const [disk] = await inspect(path);
  expect(disk).toMatchObject({ location: undefined, header: { virtualBytes: 3 * 2 ** 30 }, contentBytes: 0 });
  if (disk !== undefined) {
    const raw = await provideRawDisk({ disk, directory, signal, onPercent: () => undefined });
    expect(statSync(raw.path)).toMatchObject({ size: 3 * 2 ** 30, blocks: 0 });
  }
});

test("an empty disk has the limit of size that every disk has", async () => {
  const blank = "<Disk ovf:diskId='disk1' ovf:capacity='500' ovf:capacityAllocationUnits='byte * 2^40'/>";
  const path = pack("huge.ova", [{ path: "a.ovf", content: ovfOf("disk.vmdk").replace(/<Disk [^>]*>/, blank) }]);
  await expect(inspect(path)).rejects.toThrow(failureWith("Refused", "500 TiB", "2 TiB", "--max-size"));
});

test("missing space for the largest disk is detected before the first is sent, unless it is already converted", async () => {
  const [small] = await inspect(
    pack("room.ova", [
      { path: "a.ovf", content: ovfOf("disk.vmdk") },
      { path: "disk.vmdk", content: DISK },
    ]),
  );
  const large = { ...present(small, "a disk"), identity: "large", contentBytes: 2 ** 60 };
  await expect(assertConvertible([present(small, "a disk"), large], directory, signal)).rejects.toThrow(
    failureWith("Refused", /1(.0)? EiB/, "--work-dir", varying(/[\d.]+ [KMGT]iB/)),
  );
  writeFileSync(join(directory, "large.raw"), "");
  await expect(assertConvertible([large], directory, signal)).resolves.toBeUndefined();
});

test("a path with a blank at its end is named in quotes", async () => {
  await expect(inspect(join(directory, "web.ova "))).rejects.toThrow(failureWith("Failed", 'web.ova "', "ENOENT"));
});
