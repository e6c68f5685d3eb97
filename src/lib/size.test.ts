import { expect, test } from "@jest/globals";
import { formatSize } from "./size.ts";

test.each([
  [0, "0 bytes"],
  [1023, "1023 bytes"],
  [1536, "1.5 KiB"],
  [200 * 2 ** 30, "200 GiB"],
  [5 * 2 ** 42, "20 TiB"],
])("%i bytes are %s", (bytes, text) => {
  expect(formatSize(bytes)).toBe(text);
});
