/** SHA digests in hexadecimal, for pure folders and the browser, which cannot use Node's crypto module. */
import { sha1 as hashSha1 } from "@noble/hashes/legacy.js";
import { sha256 as hashSha256, sha384, sha512 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

export type RunningHash = { update(part: Uint8Array): unknown; digest(form: "hex"): string };

const ALGORITHMS = { sha1: hashSha1, sha256: hashSha256, sha384, sha512 };

/** Only for names that other software derives with SHA-1, which is not collision resistant. */
export const sha1 = (bytes: Uint8Array): string => bytesToHex(hashSha1(bytes));

export const sha256 = (text: string): string => bytesToHex(hashSha256(utf8ToBytes(text)));

/** Starts an incremental hash. Web Crypto has none, and a disk image does not fit into memory. */
export function startHash(algorithm: keyof typeof ALGORITHMS): RunningHash {
  const hash = ALGORITHMS[algorithm].create();
  return { update: (part) => hash.update(part), digest: () => bytesToHex(hash.digest()) };
}
