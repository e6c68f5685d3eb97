import { expect, test } from "@jest/globals";
import { LineSplitter } from "./line-splitter.ts";

const stream = Buffer.from("größe\n\nlast\nrest");

test("lines do not depend on chunk boundaries, even within a character", () => {
  for (let at = 0; at <= stream.length; at += 1) {
    const splitter = new LineSplitter();
    const lines = [...splitter.split(stream.subarray(0, at)), ...splitter.split(stream.subarray(at))];
    expect(lines.map(String)).toEqual(["größe", "", "last"]);
    expect(splitter.pendingBytes).toBe(4);
  }
});

test("a caller that stops after one line gets the remaining bytes unchanged", () => {
  const splitter = new LineSplitter();
  const [first] = splitter.split(stream);
  expect([first, splitter.pending].map(String)).toEqual(["größe", "\nlast\nrest"]);
});
