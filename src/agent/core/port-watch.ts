/**
 * Detection of lost ports: a VM's interfaces on the host that are no longer in their bridge.
 *
 * A restart of the host's network recreates a bridge with only the ports of its configuration, so the VM is cut off although every
 * carrier is up. Routed networks have no bridge either. So a port counts as lost only if it has been seen in one.
 */
export type Bridge = {
  readonly name: string;
  /** A recreated bridge has another one. */
  readonly index: string;
  /** False if the port may have settings that the kernel forgets when it leaves: VLANs, isolation or a lock. */
  readonly isPlain: boolean;
};

export type ObservedPort = {
  /** The interface's name in QEMU's namespace, which the next QEMU has too. */
  readonly nic: string;
  /** Its name on the host. */
  readonly name: string;
  readonly master: Bridge | "other" | "none";
};

/** Where a port was last seen. With `isInherited`, that was the port of the previous pod. */
export type KnownPort = Omit<ObservedPort, "master"> & { readonly bridge: Bridge; readonly isInherited?: true };

export type LostPort = {
  readonly name: string;
  /** What the agent can do. Without a repair, only a new pod or the user gives the VM a port again. */
  readonly repair?: { readonly tag: "attach"; readonly bridge: string } | { readonly tag: "replaceQemu" } | undefined;
};

/**
 * Returns the ports to remember. A new pod can lose its port before it is first seen, so it inherits the bridge of its predecessor.
 * That happens once only, because the VM's network may have become a routed one.
 */
export function rememberPorts(known: readonly KnownPort[], seen: readonly ObservedPort[]): readonly KnownPort[] {
  const current = seen.flatMap(({ nic, name, master }): readonly KnownPort[] => {
    if (typeof master === "object") {
      return [{ nic, name, bridge: master }];
    }
    const before = master === "none" ? known.find((each) => each.nic === nic) : undefined;
    if (before?.name === name) {
      return [before];
    }
    return before === undefined || before.isInherited === true ? [] : [{ ...before, name, isInherited: true }];
  });
  return [...current, ...known.filter(({ nic }) => seen.every((each) => each.nic !== nic))];
}

export const listDetachedPorts = (known: readonly KnownPort[], seen: readonly ObservedPort[]): readonly KnownPort[] =>
  known.filter(({ name }) => seen.some((each) => each.name === name && each.master === "none"));

/**
 * A port that has left a bridge which still exists was removed on purpose. One without its settings would reach other networks, and
 * so might one that only a predecessor has had in that bridge.
 */
export const mayAttach = ({ bridge, isInherited }: KnownPort, now: Bridge | undefined): boolean =>
  now !== undefined && now.index !== bridge.index && bridge.isPlain && now.isPlain && isInherited !== true;
