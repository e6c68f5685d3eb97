/** Network interfaces as sysfs shows them: those of this host, and those through which a QEMU is attached to it. */
import { existsSync, readdirSync, readFileSync, readlinkSync, statfsSync } from "node:fs";
import { isPathUp } from "../platform/linux/uplinks.ts";
import type { Bridge, ObservedPort } from "./core/port-watch.ts";
import { type NetInterface, POD_PORT, type ReadInterface, type UplinkPath } from "./core/uplink-derivation.ts";

const HOST = "/sys/class/net";
const SYSFS_MAGIC = 0x62656572;
const IFF_UP = 1;
const LOWER = "lower_";

/** Interfaces and descriptors disappear at any time. */
function attempt<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

const readText = (path: string): string => attempt(() => readFileSync(path, "latin1").trim()) ?? "";
const listFiles = (path: string): readonly string[] => attempt(() => readdirSync(path)) ?? [];
const readLink = (path: string): string | undefined => attempt(() => readlinkSync(path));

const readMaster = (base: string, name: string): string | undefined =>
  readLink(`${base}/${name}/master`)?.split("/").at(-1);

const findByIndex = (base: string, index: string): string | undefined =>
  listFiles(base).find((name) => readText(`${base}/${name}/ifindex`) === index);

function readInterface(base: string, name: string): NetInterface | undefined {
  const path = `${base}/${name}`;
  const files = listFiles(path);
  if (files.length === 0) {
    return undefined;
  }
  const master = readMaster(base, name);
  const lowers = files.filter((file) => file.startsWith(LOWER)).map((file) => file.slice(LOWER.length));
  const marks = { physical: "device", bridge: "bridge", tap: "tun_flags" } as const;
  const kind = (["physical", "bridge", "tap"] as const).find((each) => files.includes(marks[each]));
  return kind !== undefined || lowers.length > 0
    ? { master, lowers, kind: kind ?? "stacked" }
    : { master, lowers, ...readLinkage(base, name) };
}

/**
 * Each namespace numbers its interfaces by itself, so only a mutual reference shows a pair. Even that can be a coincidence, and
 * among the many ports of pods it is a likely one.
 */
function readLinkage(base: string, name: string): Pick<NetInterface, "kind" | "peer"> {
  const [index, link] = [readText(`${base}/${name}/ifindex`), readText(`${base}/${name}/iflink`)];
  if (link === index) {
    // It has no link, unless it is a pod's and the other end has the same number on the host.
    return { kind: base === HOST ? "stacked" : "linked" };
  }
  const other = findByIndex(base, link);
  const isPeer = other !== undefined && !POD_PORT.test(other) && readText(`${base}/${other}/iflink`) === index;
  return { kind: "linked", peer: isPeer ? other : undefined };
}

/** Returns a reader that reads each of this host's interfaces once. */
export function openHostInterfaces(): ReadInterface {
  const known = new Map<string, NetInterface | undefined>();
  return (name) => {
    if (!known.has(name)) {
      known.set(name, readInterface(HOST, name));
    }
    return known.get(name);
  };
}

/**
 * True if the cause of these paths' failure is at this host: it has disabled or removed them, as in a shutdown, or none of its
 * ports has a carrier. Any other loss of the carrier may be that of a direct cable whose other end has failed.
 */
export function isFailureLocal(paths: readonly UplinkPath[]): boolean {
  const isDisabled = (name: string): boolean => (Number(readText(`${HOST}/${name}/flags`)) & IFF_UP) === 0;
  return paths.every((path) => path.some(isDisabled)) || !listPorts().some((name) => isPathUp([name]));
}

/** The physical ports, or the veths that are the cables of a host in a container. */
function listPorts(): readonly string[] {
  const names = listFiles(HOST).filter((name) => !POD_PORT.test(name));
  const physical = names.filter((name) => existsSync(`${HOST}/${name}/device`));
  return physical.length > 0 ? physical : names.filter((name) => readInterface(HOST, name)?.kind === "linked");
}

/** A NIC's interface on this host, or why it is unknown. `isOnHost`: QEMU runs in the host's namespace, not in a pod. */
export type Attachment =
  | (Omit<ObservedPort, "master"> & { readonly isOnHost: boolean })
  | { readonly problem: string }
  /** QEMU holds a tap that no longer exists. A new one of the same name is not connected to it. */
  | { readonly isDeleted: true };

/** A text that changes with each port's existence and bridge. It is cheap enough for every check. */
export const identifyPorts = (attachments: readonly Attachment[]): string =>
  attachments
    .filter((each) => "name" in each)
    .map(({ name }) => `${readText(`${HOST}/${name}/ifindex`)} ${readMaster(HOST, name) ?? ""}`)
    .join();

/** With `port`, that port's own settings count too. */
export function readBridge(name: string, port?: string): Bridge | undefined {
  const settings = [
    `${name}/bridge/vlan_filtering`,
    ...(port === undefined ? [] : [`${port}/brport/isolated`, `${port}/brport/locked`]),
  ];
  const isPlain = settings.every((path) => readText(`${HOST}/${path}`) !== "1");
  const index = readText(`${HOST}/${name}/ifindex`);
  return existsSync(`${HOST}/${name}/bridge`) ? { name, index, isPlain } : undefined;
}

/** Leaves out ports that no longer exist, and those whose bridge is being deleted at this moment. */
export function observePorts(attachments: readonly Attachment[]): readonly ObservedPort[] {
  return attachments
    .filter((each) => "name" in each)
    .flatMap(({ nic, name }): readonly ObservedPort[] => {
      const before = readMaster(HOST, name);
      const master = before === undefined ? "none" : (readBridge(before, name) ?? "other");
      return existsSync(`${HOST}/${name}`) && readMaster(HOST, name) === before ? [{ nic, name, master }] : [];
    });
}

/** Lists where the NICs of a QEMU enter this host's network. NICs behind a pod's NAT are left out. */
export function listAttachments(pid: number): readonly Attachment[] {
  if (readLink(`/proc/${pid}/ns/net`) === readLink("/proc/self/ns/net")) {
    // The lower interface of a macvtap is its parent.
    return listTaps(pid, HOST).map((nic) =>
      nic === "" ? { isDeleted: true } : { nic, name: readInterface(HOST, nic)?.lowers[0] ?? nic, isOnHost: true },
    );
  }
  const pod = `/proc/${pid}/root${HOST}`;
  // Files that a pod has made itself could block this process.
  if (attempt(() => statfsSync(pod).type) !== SYSFS_MAGIC) {
    return [{ problem: "the VM's pod has no /sys" }];
  }
  return listTaps(pid, pod)
    .filter((tap) => tap !== "")
    .flatMap((tap) => {
      const { kind, master } = readInterface(pod, tap) ?? {};
      const ports = master === undefined ? [] : (readInterface(pod, master)?.lowers ?? []);
      return kind === "tap" ? ports.filter((port) => port !== tap) : [tap];
    })
    .map((port) => {
      const isLinked = readInterface(pod, port)?.kind === "linked";
      const name = isLinked ? findByIndex(HOST, readText(`${pod}/${port}/iflink`)) : undefined;
      return name === undefined
        ? { problem: `${port} of the VM's pod is not linked to the node` }
        : { nic: port, name, isOnHost: false };
    });
}

/** The device of a macvtap is named after the interface's index. A tap that was deleted has an empty name. */
function listTaps(pid: number, base: string): readonly string[] {
  const names = listFiles(`/proc/${pid}/fd`).flatMap((fd) => {
    const target = readLink(`/proc/${pid}/fd/${fd}`) ?? "";
    const index = /\/dev\/tap(\d+)$/.exec(target)?.[1];
    if (index !== undefined) {
      return findByIndex(base, index) ?? [];
    }
    return target.includes("/net/tun")
      ? (/^iff:\t?(\S*)$/m.exec(readText(`/proc/${pid}/fdinfo/${fd}`))?.[1] ?? [])
      : [];
  });
  return [...new Set(names)];
}
