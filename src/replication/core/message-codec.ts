/**
 * Control messages as bytes and back: one JSON object, in UTF-8, with exactly the fields that messages.ts has.
 *
 * Strict on purpose: both ends have agreed on what they know (revision.ts), so a field that is missing, unknown or
 * out of bounds is a bug or an attack and not a newer peer. Strings have 256 characters at most, lists 64 members,
 * numbers are whole and not negative. Sentences for people are cut to that length when they are sent.
 */
import { CHARACTERS_MAX, parseJsonText } from "../../lib/message-parsers.ts";
import { aMessage, type Message } from "./messages.ts";

const ENCODER = new TextEncoder();

export function encodeMessageText(message: Message): Uint8Array {
  return ENCODER.encode(JSON.stringify(clipSentences(message)));
}

export function parseMessageText(bytes: Uint8Array): Message {
  return aMessage(parseJsonText(bytes), "message");
}

function clipSentences(message: Message): Message {
  if (message.tag === "refuse") {
    return { ...message, message: message.message.slice(0, CHARACTERS_MAX) };
  }
  return message.tag === "stale" ? { ...message, reason: message.reason.slice(0, CHARACTERS_MAX) } : message;
}
