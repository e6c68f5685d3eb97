import { expect, test } from "@jest/globals";
import { CourierFailure, decideRetryMs, parseCourierFailure } from "./courier-failure.ts";

test.each([
  { when: "the first time", before: 0, fraction: 1, ms: 500 },
  { when: "the third time", before: 2, fraction: 1, ms: 2_000 },
  { when: "for long", before: 1_000, fraction: 1, ms: 15_000 },
  { when: "for long, by the earliest of many couriers", before: 1_000, fraction: 0, ms: 7_500 },
])("a vault that does not answer $when is tried again after $ms ms", ({ before, fraction, ms }) => {
  expect(decideRetryMs("VaultUnreachable", before, fraction)).toBe(ms);
});

test("a bug is no failure of a session: the process dies of it", () => {
  const failure = new CourierFailure({ code: "VaultFull" }, "full");
  expect(parseCourierFailure(failure)).toBe(failure);
  expect(() => parseCourierFailure(new TypeError("x is undefined"))).toThrow(TypeError);
});
