import { describe, expect, test } from "@jest/globals";
import { type NodeNetworks, planLinks, validateSubnets } from "./install-links.ts";

/** In `addresses`, N stands for the node's number. */
function buildNode(number: number, addresses: readonly string[], declared?: string): NodeNetworks {
  return {
    name: `node-${number}`,
    internalIp: `192.0.2.${number}`,
    declared,
    addresses: ["eno3 192.0.2.N/24", ...addresses].map((text) => {
      const [device = "", cidr = ""] = text.replace("N", String(number)).split(" ");
      return { device, cidr };
    }),
  };
}

const buildPair = (...addresses: readonly string[]): NodeNetworks[] => [1, 2].map((n) => buildNode(n, addresses));

function plan(nodes: readonly NodeNetworks[], subnets?: readonly string[]): string | readonly string[] {
  const result = planLinks(nodes, subnets);
  return result.tag === "refused" ? result.message : [...result.annotations].map((entry) => entry.join(" "));
}

const DIRECT = "eno2 198.51.100.N/24";
const TWO_LINKS = ["node-1 link1=198.51.100.1,link2=192.0.2.1", "node-2 link1=198.51.100.2,link2=192.0.2.2"];

describe("derived links", () => {
  test("the dedicated network comes first, and the nodes' own second", () => {
    expect(plan(buildPair(DIRECT))).toEqual(TWO_LINKS);
  });

  test.each([
    ["a pod network", "ovn0 100.64.0.N/16"],
    ["a subnet of each node's own", "eno4 10.42.N.1/24"],
    ["a host route", "eno4 10.42.0.N/32"],
    ["an address that both nodes have", "usb0 169.254.3.1/24"],
    ["a tunnel", "wg0 10.8.0.N/24"],
    ["the other family on the nodes' own port", "eno3 2001:db8::N/64"],
    ["a VLAN on the nodes' own port", "eno3.7 10.7.0.N/24"],
  ])("%s is no link", (_what, address) => {
    expect(plan(buildPair(address))).toEqual([]);
    expect(plan(buildPair(address, DIRECT))).toEqual(TWO_LINKS);
  });

  test("a port with both families or a floating address is one link, on its first IPv4 address", () => {
    const both = ["eno2 2001:db8::N/64", DIRECT];
    expect(plan([buildNode(1, [...both, "eno2 198.51.100.99/24"]), buildNode(2, both)])).toEqual(TWO_LINKS);
  });

  test("a link may have only IPv6", () => {
    expect(plan(buildPair("eno2 fd00::N/64"))).toContain("node-2 link1=fd00::2,link2=192.0.2.2");
  });

  test("a network that one node lacks is no link", () => {
    expect(plan([...buildPair(DIRECT), buildNode(3, [])])).toEqual([]);
  });

  test("several networks are ambiguous, and the example in the refusal works", () => {
    const nodes = buildPair(DIRECT, "eno4 203.0.113.N/24");
    const message = String(plan(nodes));
    expect(message).toContain("several networks besides their own (198.51.100.1/24, 203.0.113.1/24)");
    expect(plan(nodes, message.split("--links ")[1]?.split(","))).toEqual(TWO_LINKS);
  });
});

describe("named subnets", () => {
  test("are used in their order", () => {
    expect(plan(buildPair(DIRECT), ["192.0.2.0/24", "198.51.100.0/24"])).toContain(
      "node-2 link1=192.0.2.2,link2=198.51.100.2",
    );
  });

  test("are refused if a node lacks one, with the addresses that it has", () => {
    expect(plan([buildNode(1, [DIRECT]), buildNode(2, [])], ["198.51.100.0/24"])).toMatch(
      /address in 198.51.100.0\/24 .*node-2 has 192.0.2.2\/24\)$/,
    );
  });

  test.each(["", "eno2", "192.0.2.0", "192.0.2.0/33", "192.0.2.0/24,", "192.0.2.0/24,192.0.2.7/24"])(
    "%j is invalid",
    (text) => expect(validateSubnets(text.split(","))).toContain("--links must be"),
  );

  test("may differ in their family", () => {
    expect(validateSubnets(["fd00::/64", "192.0.2.0/24"])).toBeUndefined();
  });
});

describe("existing annotations", () => {
  const annotated = [buildNode(1, [DIRECT], "own=192.0.2.1"), buildNode(2, [DIRECT], "own=192.0.2.2")];

  test("are retained", () => {
    expect(plan(annotated)).toEqual(["node-1 own=192.0.2.1", "node-2 own=192.0.2.2"]);
  });

  test("are not overwritten by named or derived links", () => {
    expect(plan(annotated, ["198.51.100.0/24"])).toContain("node-1 already has other links");
    expect(plan(annotated.with(1, buildNode(2, [DIRECT])))).toContain("node-1 already has other links");
  });

  test("of an interrupted run are completed", () => {
    expect(plan([buildNode(1, [DIRECT], "link1=198.51.100.1,link2=192.0.2.1"), buildNode(2, [DIRECT])])).toEqual(
      TWO_LINKS,
    );
  });
});
