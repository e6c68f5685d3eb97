/** Turns the end of a container's log, or a message of Kubernetes, into one short line that is safe to print. */
import { stripVTControlCharacters } from "node:util";
import { isJson, type Json, readText } from "../../lib/json-merge.ts";
import { oneLine } from "../../lib/table.ts";
import { redactText } from "./redaction.ts";

const LINES_MAX = 3;
const QUOTE_LENGTH_MAX = 600;
/** Limits the work of the redaction. */
const INPUT_LENGTH_MAX = 4_096;

const clean = (text: string): string =>
  oneLine(stripVTControlCharacters(text.slice(0, INPUT_LENGTH_MAX))).replaceAll(/\p{Cf}/gu, "");

/** Retains both ends of a long text, because nested errors have their cause at the end. */
const shorten = (text: string): string =>
  text.length <= QUOTE_LENGTH_MAX
    ? text
    : `${text.slice(0, QUOTE_LENGTH_MAX / 2)} ... ${text.slice(-QUOTE_LENGTH_MAX / 2)}`;

export const quoteMessage = (message: string): string => shorten(redactText(clean(message))).trim();

/** Stack frames, and what Node.js prints after them. */
const TRACE_LINE = /^(\s|[}]$|Node[.]js v\d|$)/;

/** Omits stack traces, and structured lines that are neither errors nor the last one. etcd logs its fatal error as a warning. */
export function quoteLog(log: string): string {
  const [beforeTrace = ""] = log.split(/^goroutine \d+ /m);
  const lines = beforeTrace.split(/\r?\n/).filter((line) => !TRACE_LINE.test(line));
  const texts = lines.flatMap((line, index) => {
    const entry = parseEntry(line);
    const isRelevant = index === lines.length - 1 || /^(error|fatal|panic)$/.test(readText(entry, "level") ?? "error");
    return isRelevant ? [clean(entry === undefined ? line : formatEntry(entry, line))] : [];
  });
  // A private key has several lines.
  const last = redactText(texts.join("\n")).split("\n").slice(-LINES_MAX);
  return shorten(last.join(" | ")).trim();
}

function parseEntry(line: string): Json | undefined {
  try {
    const entry: unknown = JSON.parse(line);
    return isJson(entry) ? entry : undefined;
  } catch {
    return undefined;
  }
}

function formatEntry(entry: Json, line: string): string {
  const parts = [readText(entry, "msg"), readText(entry, "error") ?? readText(entry, "error", "message")];
  return [...new Set(parts)].filter((part) => part !== undefined).join(": ") || line;
}
