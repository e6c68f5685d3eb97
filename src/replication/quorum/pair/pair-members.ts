/** Member file of a pair store: `{"NODE": ["HOST", "HOST:PORT", ...], ...}`, with each server's address on every link. */
import { BlockList, isIPv6, SocketAddress } from "node:net";
import { networkInterfaces } from "node:os";
import type { Endpoint } from "../../../lib/endpoint.ts";
import { messageOf } from "../../../lib/failure.ts";
import { FlagFailure } from "../../../lib/flag-failure.ts";
import { parseHostPort } from "../../../lib/host-port.ts";
import { findIpFamily } from "../../../lib/ip-address.ts";
import { isPeerName } from "../../../platform/net/peer-identity.ts";
import { readConfigText } from "../../../platform/linux/config-text.ts";
import { PAIR_LINKS_MAX } from "../../core/pair-store-report.ts";

export type PairPeer = { readonly node: string; readonly endpoints: readonly Endpoint[] };

export type MemberOptions = {
  readonly node: string;
  readonly membersPath: string;
  /** For addresses without a port. */
  readonly port: number;
  readonly linksMin: number;
};

/** Undefined if the file lists only this node, as it may while the other is replaced. Throws a {@link FlagFailure}. */
export function readPairPeer(options: MemberOptions): Promise<PairPeer | undefined> {
  try {
    return Promise.resolve(parseMembers(JSON.parse(readConfigText(options.membersPath)), options));
  } catch (error) {
    return Promise.reject(new FlagFailure(`--pair-file ${options.membersPath}: ${messageOf(error)}`));
  }
}

function parseMembers(value: unknown, options: MemberOptions): PairPeer | undefined {
  const members = Object.entries(value ?? {});
  const [peer, ...others] = members.filter(([name]) => name !== options.node);
  if (!members.some(([name]) => name === options.node) || others.length > 0) {
    const example = `{"${options.node}": ["192.0.2.1"], "OTHER": ["192.0.2.2"]}`;
    throw new Error(`it must list ${options.node} and one other node, as in ${example}`);
  }
  return peer === undefined ? undefined : parsePeer(peer[0], peer[1], options);
}

function parsePeer(node: string, addresses: unknown, { port, linksMin }: MemberOptions): PairPeer {
  if (!isPeerName(node)) {
    throw new Error(`${JSON.stringify(node)} is not a node name: use lower-case letters, digits, '-' and '.'`);
  }
  const distinct = new Set<unknown>(Array.isArray(addresses) ? addresses : []);
  if (distinct.size < linksMin || distinct.size > PAIR_LINKS_MAX) {
    const reason = linksMin > 1 ? ", because without a witness the loss of all links causes split brain" : "";
    throw new Error(`${node} needs a list of ${linksMin} to ${PAIR_LINKS_MAX} addresses, one for each link${reason}`);
  }
  const endpoints = [...distinct].map((address) => parseAddress(address, port));
  const paths = new Set(endpoints.map(identifyPath));
  if (paths.size < linksMin) {
    const remedy = "add a link on another network interface, such as a direct cable, or use a witness";
    throw new Error(`the links to ${node} are not independent, because all use ${[...paths].join()}: ${remedy}`);
  }
  return { node, endpoints };
}

/** Addresses in the subnets of one interface share its cable. Routes are ignored, because they change when a link is down. */
function identifyPath({ host, port }: Endpoint): string {
  for (const [name, addresses = []] of Object.entries(networkInterfaces())) {
    const subnets = new BlockList();
    for (const { address, cidr, family } of addresses) {
      subnets.addSubnet(address, Number(cidr?.split("/")[1] ?? (family === "IPv4" ? 32 : 128)), ipFamilyOf(address));
    }
    if (subnets.check(host, ipFamilyOf(host))) {
      // A port on the loopback interface is the end of a tunnel.
      return addresses[0]?.internal === true ? `${host} port ${port}` : `the interface ${name}`;
    }
  }
  return normalizeHost(host);
}

const normalizeHost = (host: string): string =>
  findIpFamily(host) === undefined ? host : new SocketAddress({ address: host, family: ipFamilyOf(host) }).address;

const ipFamilyOf = (address: string): "ipv4" | "ipv6" => (isIPv6(address) ? "ipv6" : "ipv4");

function parseAddress(address: unknown, port: number): Endpoint {
  const text = typeof address === "string" && /^[-\w.:[\]]{1,240}$/.test(address) ? address : "";
  const endpoint = isIPv6(text) ? { host: text, port } : (parseHostPort(text) ?? parseHostPort(`${text}:${port}`));
  if (endpoint === undefined) {
    throw new Error(`${JSON.stringify(address)} is neither HOST nor HOST:PORT`);
  }
  return endpoint;
}
