/**
 * Encrypted cookies, for stateless sessions. Every replica can decrypt them, so a user stays signed in when a replica's
 * node fails. AES-256-GCM, with a key derived from the private key of the console's TLS certificate. A value is bound
 * to its cookie's name and includes its expiry time.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { refuse } from "./authenticator.ts";

export type Sealable = { readonly untilMs: number };

const NONCE_LENGTH = 12;
const TAG_LENGTH = 16;
/** Browsers limit a cookie, including its name, to 4,096 bytes. The token of a user with many groups is longer. */
const PART_LENGTH = 3_900;
const PART_SUFFIXES = ["", ".1", ".2", ".3", ".4"];
const ATTRIBUTES = "Path=/; Secure; HttpOnly; SameSite=Strict";

/** A browser accepts a cookie with this prefix only over TLS, and from this host alone. */
const listPartNames = (name: string): readonly string[] => PART_SUFFIXES.map((end) => `__Host-twinrun-${name}${end}`);

export const deriveSessionKey = (privateKey: string | Buffer): Buffer =>
  Buffer.from(hkdfSync("sha256", privateKey, "", "twinrun console session", 32));

/** The values of Set-Cookie that store `value`. Throws a ConsoleRefusal if it is too large for a browser. */
export function sealCookie(key: Buffer, name: string, value: Sealable): readonly string[] {
  const nonce = randomBytes(NONCE_LENGTH);
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(Buffer.from(name));
  const sealed = Buffer.concat([cipher.update(JSON.stringify(value)), cipher.final()]);
  const text = Buffer.concat([nonce, sealed, cipher.getAuthTag()]).toString("base64url");
  if (text.length > PART_LENGTH * PART_SUFFIXES.length) {
    throw refuse(400, "TokenTooLong", "the token is too long for a browser cookie; put fewer groups into it");
  }
  const seconds = Math.max(0, Math.floor((value.untilMs - Date.now()) / 1_000));
  return listPartNames(name).map((partName, index) => {
    const part = text.slice(index * PART_LENGTH, (index + 1) * PART_LENGTH);
    return `${partName}=${part}; Max-Age=${part === "" ? 0 : seconds}; ${ATTRIBUTES}`;
  });
}

/** The values of Set-Cookie that delete the cookie. */
export const removeCookie = (name: string): readonly string[] =>
  listPartNames(name).map((partName) => `${partName}=; Max-Age=0; ${ATTRIBUTES}`);

/** Returns undefined unless the value was sealed under this name and has not expired. */
export function openCookie(key: Buffer, name: string, { headers }: IncomingMessage): Sealable | undefined {
  const cookies = (headers.cookie ?? "").split(/; */);
  const parts = listPartNames(name).map(
    (partName) => cookies.find((each) => each.startsWith(`${partName}=`))?.slice(partName.length + 1) ?? "",
  );
  const bytes = Buffer.from(parts.join(""), "base64url");
  if (bytes.length <= NONCE_LENGTH + TAG_LENGTH) {
    return undefined;
  }
  const decipher = createDecipheriv("aes-256-gcm", key, bytes.subarray(0, NONCE_LENGTH))
    .setAAD(Buffer.from(name))
    .setAuthTag(bytes.subarray(-TAG_LENGTH));
  try {
    const opened = Buffer.concat([decipher.update(bytes.subarray(NONCE_LENGTH, -TAG_LENGTH)), decipher.final()]);
    const value = JSON.parse(opened.toString()) as Sealable;
    return value.untilMs > Date.now() ? value : undefined;
  } catch {
    return undefined; // Forged, or sealed before the certificate was renewed.
  }
}
