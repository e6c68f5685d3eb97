/**
 * The `decode` of the WHATWG Encoding Standard, for users' files: UTF-8, unless a byte order mark shows UTF-16, as Notepad and
 * PowerShell write it. Nothing is guessed. What that would garble is refused with its cause.
 */
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";
import { Failure } from "./failure.ts";

/** The message has no part of the text, which may be a secret. */
export class TextFailure extends Failure<{ readonly code: "BadText" }> {
  constructor(message: string) {
    super({ code: "BadText" }, message);
  }
}

/** Never throws, so the caller has to validate the content. Invalid bytes become U+FFFD. */
export const decodeUnchecked = (bytes: Uint8Array): string => legacyHookDecode(bytes);

/** Throws a {@link TextFailure}. */
export function decodeText(bytes: Uint8Array): string {
  const text = decodeUnchecked(bytes);
  assertNoZeros(text);
  const at = text.indexOf("\ufffd");
  if (at >= 0) {
    throw new TextFailure(
      `line ${findLine(text, at)} has an invalid character, as when a file is in Windows-1252: save it as UTF-8`,
    );
  }
  return text;
}

/** PEM ignores the text between its blocks, where OpenSSL writes names in Latin-1. Throws a {@link TextFailure}. */
export function decodePem(bytes: Uint8Array): string {
  const text = decodeUnchecked(bytes);
  assertNoZeros(text);
  assertLineFeeds(text.trimEnd());
  return text;
}

/** For parsers that take a lone carriage return as part of the line. Throws a {@link TextFailure}. */
export function assertLineFeeds(text: string): void {
  const at = text.search(/\r(?!\n)/);
  if (at >= 0) {
    throw new TextFailure(
      `line ${findLine(text, at)} has a carriage return without a line feed: save it with LF or CRLF line ends`,
    );
  }
}

function assertNoZeros(text: string): void {
  if (text.includes("\0")) {
    throw new TextFailure("it is a binary file, or UTF-16 without a byte order mark: save it as UTF-8");
  }
}

const findLine = (text: string, at: number): number => text.slice(0, at).split("\n").length;
