import { describe, expect, test } from "@jest/globals";
import { present } from "../../../lib/assert.ts";
import { encodeNotes, type GuestNotes, NOTES_ANNOTATION, parseNotes } from "./guest-notes.ts";

const annotate = (text: string) => ({ metadata: { annotations: { [NOTES_ANNOTATION]: text } } });
const base = { first: "node-a", machine: { type: "q35" } };

function rewrite(stored: object, change: Partial<GuestNotes>): unknown {
  const pair = annotate(JSON.stringify(stored));
  return JSON.parse(encodeNotes({ ...present(parseNotes(pair), "notes"), ...change }, pair));
}

describe("guest notes", () => {
  test("a field of a later release is retained when another one changes", () => {
    const stored = { ...base, later: { claims: ["uid-1"] }, inSyncTerm: 1 };
    expect(rewrite(stored, { inSyncTerm: 2 })).toEqual({ ...stored, inSyncTerm: 2 });
  });

  test("an unchanged field keeps the parts and values that only a later release knows", () => {
    const stored = { ...base, owner: { node: "node-a", term: 3, since: "today" }, resize: { step: "Later" } };
    expect(rewrite(stored, { port: 7000 })).toEqual({ ...stored, port: 7000 });
  });

  test("a known field can be removed", () => {
    expect(rewrite({ ...base, isPending: true }, { isPending: undefined })).toEqual(base);
  });

  test("equal notes have equal text, whatever the order of their fields", () => {
    const text = encodeNotes({ ...base, owner: { node: "node-a", term: 3 }, port: 1 }, undefined);
    const reordered = { port: 1, owner: { term: 3, node: "node-a" }, ...base };
    expect([encodeNotes(reordered, undefined), encodeNotes(reordered, annotate(text))]).toEqual([text, text]);
  });

  test("notes are parsed again only when their text has changed", () => {
    const pair = annotate(JSON.stringify(base));
    expect(parseNotes(pair)).toBe(parseNotes(pair));
    pair.metadata.annotations[NOTES_ANNOTATION] = JSON.stringify({ ...base, port: 1 });
    expect(parseNotes(pair)).toEqual({ ...base, port: 1 });
  });

  test("a damaged field does not hide the others", () => {
    const text = JSON.stringify({ ...base, owner: "node-a", port: "x", claims: { "node-a": { root: "uid-1" } } });
    expect(parseNotes(annotate(text))).toEqual({ ...base, claims: { "node-a": { root: "uid-1" } } });
  });

  test.each(["", "{", "[]", '{"port":1}'])("%j is no notes, and is replaced", (text) => {
    expect(parseNotes(annotate(text))).toBeUndefined();
    expect(JSON.parse(encodeNotes(base, annotate(text)))).toEqual(base);
  });
});
