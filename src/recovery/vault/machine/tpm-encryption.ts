/**
 * Converts swtpm's state file between its plain and its encrypted form, which swtpm has no command for.
 *
 * The file has a header (u8 version, u8 minimum version, u16 header length, u16 flags, u32 total length) and records (u16 tag,
 * u32 length, data), all big-endian. swtpm encrypts with AES-256-CBC, and uses the key's length for the padding and the IV record.
 */
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from "node:crypto";
import { FirmwareImageFailure } from "../../../lib/firmware-image.ts";

const TAG = { data: 1, encrypted: 2, hmac: 3, iv: 6 } as const;
const VERSION = 2;
const AES_256_FLAGS = 0x09;
const HEADER_BYTES = 10;
const RECORD_HEADER_BYTES = 6;
const KEY_BYTES = 32;

export function encryptTpmState(file: Uint8Array, key: Buffer): Buffer {
  const data = readRecord(Buffer.from(file), TAG.data);
  const iv = randomBytes(KEY_BYTES);
  const padding = KEY_BYTES - (data.length % KEY_BYTES);
  const cipher = createCipheriv("aes-256-cbc", key, iv.subarray(0, 16)).setAutoPadding(false);
  const encrypted = cipher.update(Buffer.concat([data, Buffer.alloc(padding, padding)]));
  return encodeFile(AES_256_FLAGS, [
    encodeRecord(TAG.encrypted, encrypted),
    encodeRecord(TAG.hmac, sign(encrypted, iv, key)),
    encodeRecord(TAG.iv, iv),
  ]);
}

export function decryptTpmState(file: Buffer, key: Buffer): Buffer {
  const [encrypted, iv] = [readRecord(file, TAG.encrypted), readRecord(file, TAG.iv)];
  if (!sign(encrypted, iv, key).equals(readRecord(file, TAG.hmac))) {
    throw new FirmwareImageFailure("the TPM state of this run is damaged: restore the run from a backup");
  }
  const padded = createDecipheriv("aes-256-cbc", key, iv.subarray(0, 16)).setAutoPadding(false).update(encrypted);
  return encodeFile(0, [encodeRecord(TAG.data, padded.subarray(0, padded.length - (padded.at(-1) ?? 0)))]);
}

const sign = (encrypted: Buffer, iv: Buffer, key: Buffer): Buffer =>
  createHmac("sha256", key).update(encrypted).update(iv).digest();

function readRecord(file: Buffer, tag: number): Buffer {
  for (let at = HEADER_BYTES; file[0] === VERSION && at + RECORD_HEADER_BYTES <= file.length;) {
    const end = at + RECORD_HEADER_BYTES + file.readUInt32BE(at + 2);
    if (file.readUInt16BE(at) === tag && end <= file.length) {
      return file.subarray(at + RECORD_HEADER_BYTES, end);
    }
    at = end;
  }
  throw new FirmwareImageFailure("the TPM state is damaged, has an unknown format, or was encrypted at its source");
}

function encodeRecord(tag: number, data: Buffer): Buffer {
  const record = Buffer.concat([Buffer.alloc(RECORD_HEADER_BYTES), data]);
  record.writeUInt16BE(tag, 0);
  record.writeUInt32BE(data.length, 2);
  return record;
}

function encodeFile(flags: number, records: readonly Buffer[]): Buffer {
  const file = Buffer.concat([Buffer.alloc(HEADER_BYTES), ...records]);
  file.set([VERSION, 1]);
  file.writeUInt16BE(HEADER_BYTES, 2);
  file.writeUInt16BE(flags, 4);
  file.writeUInt32BE(file.length, 6);
  return file;
}
