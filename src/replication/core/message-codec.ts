/**
 * Codec for control messages: one UTF-8 JSON object with exactly the fields of messages.ts.
 *
 * Parsing is strict because both ends have negotiated a revision (revision.ts): a missing, unknown or out-of-range
 * field is a bug or an attack, not a newer peer. Strings have at most 256 characters, lists at most 64 members, and
 * numbers are non-negative integers. Human-readable texts are truncated when they are sent.
 */
import { CHARACTERS_MAX, parseJsonText } from "../../lib/message-parsers.ts";
import { aMessage, type Message } from "./messages.ts";

const ENCODER = new TextEncoder();

export function encodeMessageText(message: Message): Uint8Array {
  return ENCODER.encode(JSON.stringify(truncateTexts(message)));
}

export function parseMessageText(bytes: Uint8Array): Message {
  return aMessage(parseJsonText(bytes), "message");
}

function truncateTexts(message: Message): Message {
  if (message.tag === "refuse") {
    return { ...message, message: message.message.slice(0, CHARACTERS_MAX) };
  }
  return message.tag === "stale" ? { ...message, reason: message.reason.slice(0, CHARACTERS_MAX) } : message;
}
