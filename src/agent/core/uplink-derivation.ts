/**
 * Uplink derivation: finds the interfaces through which a VM's frames leave the host.
 *
 * From the VM's bridge it follows bonds, VLANs and further bridges down to physical ports. Taps and veths on the way belong to other
 * VMs and to pods. Only if there is no physical port does a veth count: the host is then a container or a network namespace, and
 * that veth is its cable. Container runtimes and CNI plugins name the veths of pods `veth*`, so those never count.
 */
export type NetInterface = {
  /** `linked`: a veth, or a macvlan whose parent is in another namespace. `stacked`: any other, such as a bond or a VLAN. */
  readonly kind: "physical" | "bridge" | "tap" | "linked" | "stacked";
  readonly master?: string | undefined;
  /** The ports of a bridge, the members of a bond, or the parent of a VLAN. */
  readonly lowers: readonly string[];
  /** The other end of a veth, if it is on this host too. */
  readonly peer?: string | undefined;
};

export type ReadInterface = (name: string) => NetInterface | undefined;

/** Interfaces from the VM's bridge down to a port of the host. Frames can leave if all of them are up. */
export type UplinkPath = readonly string[];

export type DerivedUplink = {
  /** The names of the ports, such as `bond0`, or `eno1+eno2`. */
  readonly name: string;
  /** The uplink is up while any path is. */
  readonly paths: readonly UplinkPath[];
};

export type Derivation = DerivedUplink | { readonly problem: string };

export const POD_PORT = /^veth/;
const NAMED_PORTS_MAX = 8;

/** `attachment` is the VM's interface on the host: its tap, the veth of its pod, or the parent of its macvlan. */
export function deriveUplink(attachment: string, read: ReadInterface): Derivation {
  const { kind, master, lowers = [] } = read(attachment) ?? {};
  const isPort = kind !== "physical" && lowers.length === 0;
  const root = isPort ? master : attachment;
  if (root === undefined) {
    return { problem: `${attachment} is not a port of a bridge` };
  }
  if (isPort && read(root)?.kind !== "bridge") {
    return { problem: `${attachment} is a port of ${root}, which is not a Linux bridge` };
  }
  const all = listPaths([root], (name) => (isPort && name === attachment ? undefined : read(name)));
  return selectUplink(root, all, read);
}

function selectUplink(root: string, all: readonly UplinkPath[], read: ReadInterface): Derivation {
  const physical = all.filter((path) => read(path.at(-1) ?? "")?.kind === "physical");
  const paths = physical.length > 0 ? physical : all;
  const ports = paths.map((path) => path.find((name) => !["bridge", "linked"].includes(read(name)?.kind ?? "")));
  const names = new Set(ports.map((port, index) => port ?? paths[index]?.at(-1)));
  return paths.length === 0
    ? { problem: `${root} has no physical port` }
    : { name: [...names].sort().slice(0, NAMED_PORTS_MAX).join("+"), paths };
}

function listPaths(path: UplinkPath, read: ReadInterface): readonly UplinkPath[] {
  const { kind, lowers = [], peer } = read(path.at(-1) ?? "") ?? {};
  if (kind === "physical" || (kind === "linked" && peer === undefined)) {
    return [path];
  }
  if (peer !== undefined) {
    return listPathsBeyond(peer, path, read);
  }
  return lowers
    .filter((name) => !path.includes(name) && !POD_PORT.test(name))
    .flatMap((name) => listPaths([...path, name], read));
}

/** A veth with both ends on this host leads on only if it joins two bridges. */
function listPathsBeyond(peer: string, path: UplinkPath, read: ReadInterface): readonly UplinkPath[] {
  const { master } = read(peer) ?? {};
  const joinsBridges = master !== undefined && read(master)?.kind === "bridge" && !path.includes(master);
  return joinsBridges ? listPaths([...path, peer, master], read) : [];
}
