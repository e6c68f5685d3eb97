import { expect, test } from "@jest/globals";
import { PAGE_BYTES } from "./ram-blocks.ts";
import { isZeroPage } from "./zero-pages.ts";

test("one byte anywhere makes a page count", () => {
  const buffer = Buffer.alloc(3 * PAGE_BYTES);
  expect(isZeroPage(buffer, PAGE_BYTES)).toBe(true);
  for (const at of [0, 63, 64, 2000, PAGE_BYTES - 1]) {
    buffer[PAGE_BYTES + at] = 1;
    expect(isZeroPage(buffer, PAGE_BYTES)).toBe(false);
    expect(isZeroPage(buffer, 0) && isZeroPage(buffer, 2 * PAGE_BYTES)).toBe(true);
    buffer[PAGE_BYTES + at] = 0;
  }
});
