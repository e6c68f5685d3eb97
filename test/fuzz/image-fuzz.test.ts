/** Fuzz tests of the image parsers: malicious input is promptly accepted or rejected with an ImageFailure. */
import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { ImageFailure } from "../../src/transfer/core/image-failure.ts";
import { parseImageHeader } from "../../src/transfer/core/image-header.ts";
import { assertReport, parseContentBytes } from "../../src/transfer/core/image-report.ts";
import { parseManifest } from "../../src/transfer/core/ova-manifest.ts";
import { encodeOvf } from "../../src/transfer/core/ovf-writer.ts";
import { parseOvf } from "../../src/transfer/core/ovf.ts";
import { parseTarExtension, parseTarHeader } from "../../src/transfer/core/tar-index.ts";
import { encodeTarHeader } from "../../src/transfer/core/tar-writer.ts";

const runs = { numRuns: 2_000 };

function expectFailureOrNothing(read: () => unknown): void {
  try {
    read();
  } catch (error) {
    expect(error).toBeInstanceOf(ImageFailure);
  }
}

/** Random bytes, usually after a known signature. */
const anyHead = fc
  .tuple(
    fc.constantFrom("", "QFI\xfb\0\0\0\x02", "QFI\xfb\0\0\0\x03", "KDMV", "\x1f\x8b", "# Disk Desc", "conectix"),
    fc.uint8Array({ maxLength: 2_000 }),
    fc.array(fc.tuple(fc.nat(140), fc.constantFrom(0, 1, 255)), { maxLength: 20 }),
  )
  .map(([magic, rest, changes]) => {
    const head = Buffer.concat([Buffer.from(magic, "latin1"), rest]);
    for (const [at, value] of changes) {
      if (at >= magic.length && at < head.length) {
        head[at] = value;
      }
    }
    return new Uint8Array(head);
  });

test("image headers", async () => {
  await fc.assert(
    fc.property(anyHead, fc.maxSafeNat(), (head, fileBytes) => {
      expectFailureOrNothing(() => parseImageHeader({ name: "disk", head, tail: head.subarray(-512), fileBytes }));
    }),
    runs,
  );
});

test("mutated tar headers", async () => {
  const changes = fc.array(fc.tuple(fc.nat(511), fc.nat(255)), { maxLength: 6 });
  await fc.assert(
    fc.property(fc.string(), fc.maxSafeNat(), changes, fc.boolean(), (name, bytes, changed, fixesChecksum) => {
      const block = Buffer.from(encodeTarHeader(name, bytes, 0));
      for (const [at, value] of changed) {
        block[at] = value;
      }
      if (fixesChecksum) {
        block.write("        ", 148);
        block.write(
          `${block
            .reduce((sum, byte) => sum + byte, 0)
            .toString(8)
            .padStart(6, "0")}\0 `,
          148,
        );
      }
      expectFailureOrNothing(() => {
        const entry = parseTarHeader(block);
        if (entry.tag === "file") {
          expect(entry.name).toMatch(/^[^\\\0]+$/);
          expect(entry.name.split("/").filter((part) => ["", ".", ".."].includes(part))).toEqual([]);
        }
        expect(entry.tag === "end" || (entry.bytes >= 0 && Number.isSafeInteger(entry.bytes))).toBe(true);
      });
    }),
    runs,
  );
});

test("OVFs, cut and mixed", async () => {
  const disks = [{ file: "a.vmdk", fileBytes: 1, virtualBytes: 512 }];
  const good = encodeOvf({ name: "a", cores: 1, memoryBytes: 2 ** 20, isEfi: true, networks: ["b"], disks });
  const place = fc.nat(good.length);
  await fc.assert(
    fc.property(place, place, fc.string(), (from, to, inserted) => {
      expectFailureOrNothing(() => parseOvf(good.slice(0, from) + inserted + good.slice(to)));
    }),
    runs,
  );
});

test("an OVF nested deeply is read or refused, and does not exhaust the stack", () => {
  const depth = 9_000;
  for (const name of ["a", "VirtualSystemCollection"]) {
    const nested = `${`<${name}>`.repeat(depth)}${`</${name}>`.repeat(depth)}`;
    expectFailureOrNothing(() => parseOvf(`<Envelope>${nested}</Envelope>`));
  }
});

test("manifests, pax headers and qemu-img output", async () => {
  await fc.assert(
    fc.property(fc.string(), fc.json(), fc.nat(), (text, json, bytes) => {
      const output: unknown = JSON.parse(json);
      expectFailureOrNothing(() => parseManifest(text));
      expectFailureOrNothing(() => parseTarExtension("pax", Buffer.from(text)));
      expectFailureOrNothing(() => parseTarExtension("pax", Buffer.from(`${text.length + 4} a=${text}\n`)));
      expectFailureOrNothing(() => {
        assertReport(output, { format: "vmdk", virtualBytes: bytes });
      });
      expectFailureOrNothing(() => parseContentBytes(output, bytes));
    }),
    runs,
  );
});
