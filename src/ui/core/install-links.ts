/** Derivation of the replication links of a new installation from the subnets that its nodes share. */
import { REPLICATION_LINKS_ANNOTATION } from "../../api/requests.ts";
import { isSameHost, parseIpAddress } from "../../lib/ip-address.ts";
import { PAIR_LINKS_MAX } from "../../replication/core/pair-store-report.ts";

/** `cidr` is an address with its prefix length, such as 192.0.2.11/24. */
export type InterfaceAddress = { readonly device: string; readonly cidr: string };

export type NodeNetworks = {
  readonly name: string;
  readonly internalIp: string | undefined;
  /** The value of the links annotation. */
  readonly declared: string | undefined;
  /** An interface's primary address comes before its others. */
  readonly addresses: readonly InterfaceAddress[];
};

export type LinksPlan =
  | { readonly tag: "refused"; readonly message: string }
  /** The value of the annotation by node. Empty if the nodes share only the network of their InternalIPs. */
  | { readonly tag: "links"; readonly annotations: ReadonlyMap<string, string> };

/** One end for each node, in the order of the nodes. */
type Link = { readonly subnet: string; readonly ends: readonly LinkEnd[] };
type LinkEnd = { readonly host: string; readonly device: string | undefined };

/** Devices of pod networks, container runtimes and tunnels. They have no cable of their own, so they are no second link. */
const VIRTUAL_DEVICE =
  /^(cni|flannel|cali|tunl|vxlan|genev|cilium|weave|antrea|ovn|kube-|docker|podman|virbr|lxc|wg|tun|tailscale|zt|br-[0-9a-f]{12})/;

/** Returns the network bits, which are equal for all addresses of a subnet. Undefined if the text is not ADDRESS/LENGTH. */
function identifySubnet(cidr: string): string | undefined {
  const [, host = "", length = ""] = /^(.+)\/(\d{1,3})$/.exec(cidr) ?? [];
  const bits = parseIpAddress(host)?.map((byte) => byte.toString(2).padStart(8, "0"));
  return bits === undefined || Number(length) > 8 * bits.length
    ? undefined
    : `${bits.length}:${bits.join("").slice(0, Number(length))}`;
}

const hostOf = (cidr: string): string => cidr.replace(/\/.*/, "");

/** Returns the error in the subnets that the user names. */
export function validateSubnets(subnets: readonly string[]): string | undefined {
  const keys = subnets.map(identifySubnet);
  return keys.includes(undefined) || new Set(keys).size < keys.length || keys.length > PAIR_LINKS_MAX
    ? `--links must be up to ${PAIR_LINKS_MAX} different subnets, such as 198.51.100.0/24,192.0.2.0/24`
    : undefined;
}

/** `chosen` are valid subnets that the user has named, the preferred one first. Existing annotations are never changed. */
export function planLinks(nodes: readonly NodeNetworks[], chosen: readonly string[] | undefined): LinksPlan {
  if (chosen === undefined && nodes.every(({ declared }) => declared !== undefined)) {
    return { tag: "links", annotations: new Map(nodes.map(({ name, declared = "" }) => [name, declared])) };
  }
  const plan = chosen === undefined ? deriveLinks(nodes) : planChosenLinks(nodes, chosen);
  const differing = nodes.find(
    ({ name, declared }) => plan.tag === "links" && declared !== undefined && declared !== plan.annotations.get(name),
  );
  return differing === undefined
    ? plan
    : refuse(
        `${differing.name} already has other links (${differing.declared ?? ""}): annotate every node and omit --links, ` +
          `or run kubectl annotate node ${differing.name} ${REPLICATION_LINKS_ANNOTATION}-`,
      );
}

const refuse = (message: string): LinksPlan => ({ tag: "refused", message });

function planChosenLinks(nodes: readonly NodeNetworks[], subnets: readonly string[]): LinksPlan {
  const links = subnets.flatMap((subnet) => findLink(nodes, subnet) ?? []);
  const missing = subnets.find((subnet) => !links.some((link) => link.subnet === subnet));
  if (missing === undefined) {
    return encodeLinks(nodes, links);
  }
  const found = nodes.map(({ name, addresses }) => `${name} has ${addresses.map(({ cidr }) => cidr).join(", ")}`);
  return refuse(`--links: not every node has its own address in ${missing} on a connected port (${found.join("; ")})`);
}

/** A dedicated network carries the data, and the nodes' own network is the second link. */
function deriveLinks(nodes: readonly NodeNetworks[]): LinksPlan {
  const unaddressed = nodes.find(({ internalIp }) => internalIp === undefined);
  if (unaddressed !== undefined) {
    return refuse(`${unaddressed.name} has no InternalIP: name the subnets of the links with --links`);
  }
  const internal = findInternalLink(nodes);
  const others = listCandidates(nodes)
    .reduce((found, link) => (found.some((other) => sharesDevice(link, other)) ? found : [...found, link]), [internal])
    .slice(1);
  if (others.length > 1) {
    const example = [others[0]?.subnet, internal.subnet].filter((subnet) => subnet !== "").join();
    return refuse(
      `the nodes share several networks besides their own (${others.map(({ subnet }) => subnet).join(", ")}): ` +
        `name the subnets for replication, the fastest first, as in --links ${example}`,
    );
  }
  return others.length === 0 ? { tag: "links", annotations: new Map() } : encodeLinks(nodes, [...others, internal]);
}

function findInternalLink(nodes: readonly NodeNetworks[]): Link {
  const found = nodes.map(({ internalIp: host = "", addresses }) => ({
    host,
    address: addresses.find(({ cidr }) => isSameHost(hostOf(cidr), host)),
  }));
  return {
    subnet: found[0]?.address?.cidr ?? "",
    ends: found.map(({ host, address }) => ({ host, device: address?.device })),
  };
}

/** IPv4 comes first, so that it stands for a port that has both families. */
function listCandidates(nodes: readonly NodeNetworks[]): readonly Link[] {
  return (nodes[0]?.addresses ?? [])
    .toSorted((one, other) => Number(one.cidr.includes(":")) - Number(other.cidr.includes(":")))
    .flatMap(({ cidr }) => findLink(nodes, cidr) ?? [])
    .filter(({ ends }) => !ends.some(({ device = "" }) => VIRTUAL_DEVICE.test(device)));
}

/** An address that several nodes have belongs to a network inside each host, or to a port of its management controller. */
function findLink(nodes: readonly NodeNetworks[], subnet: string): Link | undefined {
  const key = identifySubnet(subnet);
  const ends = nodes.flatMap(({ addresses }) => {
    const address = addresses.find(({ cidr }) => key !== undefined && identifySubnet(cidr) === key);
    return address === undefined ? [] : [{ host: hostOf(address.cidr), device: address.device }];
  });
  return new Set(ends.map(({ host }) => host)).size === nodes.length ? { subnet, ends } : undefined;
}

/** An alias such as eno1:1, and a VLAN such as eno1.7, use the cable of eno1. */
const portOf = ({ device }: LinkEnd): string | undefined => device?.replace(/[:.].*/, "");

const sharesDevice = (one: Link, other: Link): boolean =>
  one.ends.some((end, index) => portOf(end) === portOf(other.ends[index] ?? end));

function encodeLinks(nodes: readonly NodeNetworks[], links: readonly Link[]): LinksPlan {
  const encode = (at: number): string =>
    links.map(({ ends }, index) => `link${index + 1}=${ends[at]?.host ?? ""}`).join();
  return { tag: "links", annotations: new Map(nodes.map(({ name }, at) => [name, encode(at)])) };
}
