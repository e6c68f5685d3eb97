/** Addresses come from the status of instances, which a guest can influence. Those that no guest can have are never probed. */
import { BlockList, isIP } from "node:net";

const RANGES = {
  loopback: ["127.0.0.0/8", "::1/128"],
  unspecified: ["0.0.0.0/8", "::/96"],
  "link-local": ["169.254.0.0/16", "fe80::/10"],
  multicast: ["224.0.0.0/4", "255.255.255.255/32", "ff00::/8"],
};

const familyOf = (address: string): "ipv4" | "ipv6" => (address.includes(":") ? "ipv6" : "ipv4");

// A BlockList applies its IPv4 ranges to IPv4-mapped IPv6 addresses as well.
const LISTS = Object.entries(RANGES).map(([kind, ranges]) => {
  const list = new BlockList();
  for (const [network = "", prefix] of ranges.map((range) => range.split("/"))) {
    list.addSubnet(network, Number(prefix), familyOf(network));
  }
  return { kind, list };
});

/** Why the address is not probed, with the remedy; undefined if it may be. Connects nowhere. */
export function decideAddressRefusal(address: string, allowsLoopback: boolean): string | undefined {
  const isPlain = isIP(address) !== 0 && !address.includes("%");
  const kind = isPlain ? LISTS.find(({ list }) => list.check(address, familyOf(address)))?.kind : "malformed";
  return kind === undefined || (kind === "loopback" && allowsLoopback)
    ? undefined
    : `${kind} addresses are not probed: give the guest an address of its network`;
}
