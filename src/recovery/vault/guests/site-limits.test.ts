import { expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { assertWithinGuestQuota } from "./site-limits.ts";

test.each([
  ["alone at its site", {}, [], 20],
  ["beside another", {}, ["bank/db"], 10],
  ["with a lower limit", { guestsPerNamespaceMax: 3 }, [], 3],
  ["with a higher limit", { guestsPerNamespaceMax: 20 }, ["bank/db"], 19],
])("the VMs of a namespace %s", (_when, given, others: readonly string[], count) => {
  const addAfter = (length: number) => (): void => {
    const names = [...others, ...Array.from({ length }, (_, index) => `shop/${index}`)];
    assertWithinGuestQuota("hamburg", { guestsMax: 20, memory: false, guests: {}, ...given }, names, "shop/new");
  };
  expect(addAfter(count - 1)).not.toThrow();
  expect(addAfter(count)).toThrow(failureWith("NotAllowed"));
});
