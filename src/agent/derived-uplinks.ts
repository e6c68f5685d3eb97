/**
 * Derived uplinks and lost ports of a node's guests: each is derived when the guest gets a QEMU, and again as the host's network
 * changes. The bridges of a guest's ports survive an agent restart as ports.json in its run directory.
 */
import { join } from "node:path";
import { isSameJson } from "../lib/json-merge.ts";
import { readStateFile, removeStateFile, tryWriteStateFile } from "../platform/linux/state-file.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { type KnownPort, listDetachedPorts, type LostPort, mayAttach, rememberPorts } from "./core/port-watch.ts";
import {
  type DerivedUplink,
  deriveUplink,
  POD_PORT,
  type ReadInterface,
  type UplinkPath,
} from "./core/uplink-derivation.ts";
import {
  type Attachment,
  identifyPorts,
  listAttachments,
  observePorts,
  openHostInterfaces,
  readBridge,
} from "./net-interfaces.ts";
import { type GuestUplinks, isPathUp } from "../platform/linux/uplinks.ts";

type Derived = {
  readonly pid: number | undefined;
  readonly attachments: readonly Attachment[];
  /** Changes when a port is deleted, or joins or leaves a bridge. */
  readonly identity: string;
  readonly ports: readonly KnownPort[];
  readonly lostPorts: readonly LostPort[];
  readonly uplinks: readonly DerivedUplink[];
  readonly problem: string | undefined;
};

export type DerivedNetwork = GuestUplinks & { readonly lostPorts: readonly LostPort[] };

const DERIVE_MS = 5_000;
const VERSION = 1;

export class DerivedUplinks {
  readonly #runDirectory: string;
  readonly #log: Log;
  readonly #guests = new Map<string, Derived>();
  #derivedAtMs = -Infinity;

  constructor(runDirectory: string, log: Log) {
    this.#runDirectory = runDirectory;
    this.#log = log;
  }

  /** Takes the pid of each guest's QEMU. A guest keeps its uplinks between two QEMUs, and is left out before its first. */
  read(pids: ReadonlyMap<string, number | undefined>, nowMs: number): ReadonlyMap<string, DerivedNetwork> {
    const isDue = nowMs - this.#derivedAtMs >= DERIVE_MS;
    this.#derivedAtMs = isDue ? nowMs : this.#derivedAtMs;
    const host = openHostInterfaces();
    for (const guest of [...this.#guests.keys()].filter((each) => !pids.has(each))) {
      this.#guests.delete(guest);
      removeStateFile(this.#pathOf(guest));
    }
    pids.forEach((pid, guest) => this.#update(guest, pid, { isDue, host }));
    const states = new Map<string, boolean>();
    const readState = ({ paths }: DerivedUplink): boolean => {
      const key = paths.join(" ");
      states.set(key, states.get(key) ?? paths.some(isPathUp));
      return states.get(key) === true;
    };
    return new Map(
      [...this.#guests].map(([guest, { uplinks, lostPorts, problem }]) => [
        guest,
        { uplinks: uplinks.map((uplink) => ({ name: uplink.name, up: readState(uplink) })), lostPorts, problem },
      ]),
    );
  }

  /** Lists the paths of each uplink. */
  listPaths(guest: string): readonly (readonly UplinkPath[])[] {
    return this.#guests.get(guest)?.uplinks.map(({ paths }) => paths) ?? [];
  }

  #update(guest: string, pid: number | undefined, { isDue, host }: { isDue: boolean; host: ReadInterface }): void {
    const before = this.#guests.get(guest);
    const isSame =
      pid === before?.pid && (before === undefined || identifyPorts(before.attachments) === before.identity);
    if (isSame && (!isDue || before === undefined)) {
      return;
    }
    const known = before?.ports ?? this.#readPorts(guest);
    const ports = readPorts(selectAttachments(pid, before, isSame), known);
    this.#guests.set(guest, { ...ports, pid, ...deriveUplinks({ ...ports, pid }, before, host) });
    if (!isSameJson(ports.ports, known)) {
      tryWriteStateFile(this.#pathOf(guest), { version: VERSION, ports: ports.ports }, this.#log);
    }
  }

  /** Only the agent writes this file, atomically, so only the version needs checking. */
  #readPorts(guest: string): readonly KnownPort[] {
    const stored = readStateFile(this.#pathOf(guest)) as { version: unknown; ports: KnownPort[] } | undefined;
    return stored?.version === VERSION ? stored.ports : [];
  }

  #pathOf(guest: string): string {
    return join(this.#runDirectory, guest, "ports.json");
  }
}

/** A tap outlasts its QEMU, so it is still watched between two. */
function selectAttachments(
  pid: number | undefined,
  before: Derived | undefined,
  isSame: boolean,
): readonly Attachment[] {
  if (pid === undefined) {
    return before?.attachments.filter((each) => "name" in each) ?? [];
  }
  return isSame && before !== undefined && before.problem === undefined ? before.attachments : listAttachments(pid);
}

type Ports = Pick<Derived, "attachments" | "identity" | "ports" | "lostPorts">;

function readPorts(attachments: readonly Attachment[], known: readonly KnownPort[]): Ports {
  // Read first, so that a change during this function is noticed at the next check.
  const identity = identifyPorts(attachments);
  const seen = observePorts(attachments);
  const ports = rememberPorts(known, seen);
  const detached = listDetachedPorts(ports, seen).map((port): LostPort => {
    const { name, bridge } = port;
    const isOnHost = attachments.some((each) => "name" in each && each.name === name && each.isOnHost);
    // A pod's macvlan leads to an interface of the host itself, which is not the agent's to configure.
    const isRepairable = (isOnHost || POD_PORT.test(name)) && mayAttach(port, readBridge(bridge.name));
    return isRepairable ? { name, repair: { tag: "attach", bridge: bridge.name } } : { name };
  });
  const isDeleted = attachments.some((each) => "isDeleted" in each);
  const deleted: readonly LostPort[] = isDeleted ? [{ name: "tap", repair: { tag: "replaceQemu" } }] : [];
  return { attachments, identity, ports, lostPorts: [...detached, ...deleted] };
}

function deriveUplinks(
  { pid, attachments, lostPorts }: Ports & Pick<Derived, "pid">,
  before: Derived | undefined,
  host: ReadInterface,
): Pick<Derived, "uplinks" | "problem"> {
  const previous = before?.uplinks ?? [];
  if (pid === undefined) {
    return { uplinks: previous, problem: before?.problem };
  }
  const results = attachments.flatMap((each) => {
    if ("name" in each) {
      return lostPorts.some(({ name }) => name === each.name) ? [] : [deriveUplink(each.name, host)];
    }
    return "problem" in each ? [each] : [];
  });
  const problem = results.find((result) => "problem" in result)?.problem;
  const found = results.filter((result) => "paths" in result);
  // A NIC that was unplugged, or whose driver has failed, leaves its bridge without a port: that uplink is down, not unknown.
  const retained = previous.filter(
    ({ paths }) =>
      (lostPorts.length > 0 || (problem !== undefined && !paths.some(isPathUp))) &&
      !found.some((each) => each.paths[0]?.[0] === paths[0]?.[0]),
  );
  return { uplinks: [...new Map([...found, ...retained].map((uplink) => [uplink.name, uplink])).values()], problem };
}
