/** Derived uplinks of a node's guests: each is derived when the guest gets a QEMU, and again as the host's network changes. */
import { type DerivedUplink, deriveUplink, type ReadInterface, type UplinkPath } from "./core/uplink-derivation.ts";
import { type Attachment, isPathUp, listAttachments, openHostInterfaces } from "./net-interfaces.ts";
import type { GuestUplinks } from "./uplinks.ts";

type Derived = {
  readonly pid: number;
  readonly attachments: readonly Attachment[];
  readonly uplinks: readonly DerivedUplink[];
  readonly problem: string | undefined;
};

const DERIVE_MS = 5_000;

export class DerivedUplinks {
  #guests = new Map<string, Derived>();
  #derivedAtMs = -Infinity;

  /** Takes the pid of each guest's QEMU. A guest keeps its uplinks between two QEMUs, and is left out before its first. */
  read(pids: ReadonlyMap<string, number | undefined>, nowMs: number): ReadonlyMap<string, GuestUplinks> {
    const isDue = nowMs - this.#derivedAtMs >= DERIVE_MS;
    this.#derivedAtMs = isDue ? nowMs : this.#derivedAtMs;
    const host = openHostInterfaces();
    this.#guests = new Map(
      [...pids].flatMap(([guest, pid]) => {
        const before = this.#guests.get(guest);
        const derived = pid !== undefined && (isDue || pid !== before?.pid) ? derive(pid, before, host) : before;
        return derived === undefined ? [] : [[guest, derived] as const];
      }),
    );
    const states = new Map<string, boolean>();
    const readState = ({ paths }: DerivedUplink): boolean => {
      const key = paths.join(" ");
      states.set(key, states.get(key) ?? paths.some(isPathUp));
      return states.get(key) === true;
    };
    return new Map(
      [...this.#guests].map(([guest, { uplinks, problem }]) => [
        guest,
        { uplinks: uplinks.map((uplink) => ({ name: uplink.name, up: readState(uplink) })), problem },
      ]),
    );
  }

  listPaths(guest: string): readonly UplinkPath[] | undefined {
    return this.#guests.get(guest)?.uplinks.flatMap(({ paths }) => paths);
  }
}

function derive(pid: number, before: Derived | undefined, host: ReadInterface): Derived {
  const isSettled = before?.pid === pid && before.problem === undefined;
  const attachments = isSettled ? before.attachments : listAttachments(pid);
  const results = attachments.map((each) => ("name" in each ? deriveUplink(each.name, host) : each));
  const problem = results.find((result) => "problem" in result)?.problem;
  const found = results.filter((result) => "paths" in result);
  // A NIC that was unplugged, or whose driver has failed, leaves its bridge without a port: that uplink is down, not unknown.
  const lost = (problem === undefined ? [] : (before?.uplinks ?? [])).filter(
    ({ paths }) => !paths.some(isPathUp) && !found.some((each) => each.paths[0]?.[0] === paths[0]?.[0]),
  );
  const uplinks = [...new Map([...found, ...lost].map((uplink) => [uplink.name, uplink])).values()];
  return { pid, attachments, uplinks, problem };
}
