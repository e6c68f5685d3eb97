import { expect, test } from "@jest/globals";
import { findSpecialKind } from "./special-address.ts";

test.each([
  ["reserved", ["240.0.0.1", "255.255.255.254", "::ffff:10.0.0.1", "0:1::1"]],
  ["loopback", ["127.0.0.1", "::1", "::ffff:127.0.0.1"]],
  ["multicast", ["239.255.255.255", "255.255.255.255"]],
  [undefined, ["1.0.0.0", "10.0.0.1", "223.255.255.255", "1::", "fd00::1"]],
])("where ranges overlap or end, the kind is %s", (kind, addresses) => {
  expect(addresses.map(findSpecialKind)).toEqual(addresses.map(() => kind));
});
