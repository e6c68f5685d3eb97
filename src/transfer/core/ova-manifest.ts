/**
 * Parses an OVA manifest (DSP0243, 9.1): one line `SHA256(NAME)= HEX` per file. Also accepts OpenSSL 3's SHA2-256, and
 * sha256sum's `HEX  NAME`.
 */
import { ImageFailure } from "./image-failure.ts";

export type Digest = { readonly algorithm: "sha1" | "sha256" | "sha384" | "sha512"; readonly hex: string };
export type ManifestLine = { readonly name: string; readonly digest: Digest };

const LINE = /^SHA(?:2?-)?(1|256|384|512)\s*\((.{1,255})\)\s*=\s*([0-9a-f]{40,128})$/i;
const LINE_OF_SHASUM = /^([0-9a-f]{40,128})\s[ *](.{1,255})$/i;
const ALGORITHMS: Readonly<Record<number, Digest["algorithm"]>> = {
  40: "sha1",
  64: "sha256",
  96: "sha384",
  128: "sha512",
};

/** Throws an {@link ImageFailure}. */
export function parseManifest(text: string): readonly ManifestLine[] {
  const lines = text
    .split(/[\r\n]+/)
    .map((line) => line.trim())
    .filter((line) => line !== "");
  return lines.map(parseLine);
}

function parseLine(line: string): ManifestLine {
  const [, bits, opensslName, opensslHex] = LINE.exec(line) ?? [];
  const [, shasumHex, shasumName] = LINE_OF_SHASUM.exec(line) ?? [];
  const [name, hex = ""] = [opensslName ?? shasumName, opensslHex ?? shasumHex];
  const algorithm = ALGORITHMS[hex.length];
  if (name === undefined || algorithm === undefined || (bits !== undefined && algorithm !== `sha${bits}`)) {
    throw new ImageFailure(
      "Damaged",
      `the manifest has a line that gives no checksum: ${JSON.stringify(line.slice(0, 80))}`,
    ).withSubcode("BadManifest");
  }
  return { name, digest: { algorithm, hex: hex.toLowerCase() } };
}
