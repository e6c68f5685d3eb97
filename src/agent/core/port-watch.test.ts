import { expect, test } from "@jest/globals";
import { type KnownPort, listDetachedPorts, mayAttach, type ObservedPort, rememberPorts } from "./port-watch.ts";

const bridge = { name: "br1", index: "7", isPlain: true };
type Observation = readonly [name: string, master: ObservedPort["master"]] | "noPod";

/** Returns the lost ports after each observation of one NIC. */
function watch(...observations: readonly Observation[]): readonly string[] {
  let known: readonly KnownPort[] = [];
  return observations.map((each) => {
    const seen = each === "noPod" ? [] : [{ nic: "lan-nic", name: each[0], master: each[1] }];
    known = rememberPorts(known, seen);
    return listDetachedPorts(known, seen)
      .map(({ name }) => name)
      .join();
  });
}

test("a port is lost from when it leaves its bridge until it returns or its pod is gone", () => {
  const [inside, outside] = [["veth1", bridge] as const, ["veth1", "none"] as const];
  expect(watch(inside, outside, outside, inside, outside, "noPod")).toEqual(["", "veth1", "veth1", "", "veth1", ""]);
});

test("a port that was never in a Linux bridge, or has moved to another kind of switch, is not lost", () => {
  expect(watch(["cali1", "none"], ["cali1", "none"])).toEqual(["", ""]);
  expect(watch(["veth1", bridge], ["veth1", "other"], ["veth1", "none"])).toEqual(["", "", ""]);
});

test("the next pod is expected in the same bridge, but a second one without it shows that the network has changed", () => {
  const lost = watch(["veth1", bridge], "noPod", ["veth2", "none"], ["veth2", "none"], ["veth3", "none"]);
  expect(lost).toEqual(["", "", "veth2", "veth2", ""]);
});

test.each([
  ["is new", bridge, { ...bridge, index: "8" }, true],
  ["is the same", bridge, bridge, false],
  ["is missing", bridge, undefined, false],
  ["had VLANs", { ...bridge, isPlain: false }, { ...bridge, index: "8" }, false],
  ["has VLANs now", bridge, { ...bridge, index: "8", isPlain: false }, false],
])("whether a tap may return to a bridge that %s", (_, before, now, expected) => {
  expect(mayAttach({ nic: "tap0", name: "tap0", bridge: before }, now)).toBe(expected);
});

test("a port that was never in the bridge itself is not added to it", () => {
  expect(mayAttach({ nic: "lan-nic", name: "veth2", bridge, isInherited: true }, { ...bridge, index: "8" })).toBe(
    false,
  );
});
