/**
 * Special-purpose addresses, which are invalid for a VM. A guest controls its reported address, so operator and prober
 * both check it.
 */
import { BlockList, isIP } from "node:net";

/** The first match wins. */
const RANGES = [
  ["loopback", ["127.0.0.0/8", "::1/128"]],
  ["unspecified", ["0.0.0.0/8", "::/96"]],
  ["link-local", ["169.254.0.0/16", "fe80::/10"]],
  ["multicast", ["224.0.0.0/4", "255.255.255.255/32", "ff00::/8"]],
  // This includes every other IPv4 address that is written as IPv6.
  ["reserved", ["240.0.0.0/4", "::/16"]],
] as const;

type Family = "ipv4" | "ipv6";

const familyOf = (address: string): Family => (address.includes(":") ? "ipv6" : "ipv4");

// A BlockList takes an IPv4 address and its IPv4-mapped IPv6 form for the same, so ::/16 would cover all of IPv4.
const LISTS = RANGES.map(([kind, ranges]) => ({
  kind,
  ipv4: createList(ranges.filter((range) => familyOf(range) === "ipv4")),
  ipv6: createList(ranges),
}));

function createList(ranges: readonly string[]): BlockList {
  const list = new BlockList();
  for (const [network = "", prefix] of ranges.map((range) => range.split("/"))) {
    list.addSubnet(network, Number(prefix), familyOf(network));
  }
  return list;
}

/** Undefined for an ordinary address. A host name and an address with a zone are malformed. Connects nowhere. */
export function findSpecialKind(address: string): (typeof RANGES)[number][0] | "malformed" | undefined {
  if (isIP(address) === 0 || address.includes("%")) {
    return "malformed";
  }
  const family = familyOf(address);
  return LISTS.find((lists) => lists[family].check(address, family))?.kind;
}
