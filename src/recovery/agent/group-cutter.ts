/** Coordinates simultaneous snapshots (cuts) of each group's guests on this node. node/group-cut.ts decides the timing. */
import { advanceGroupCut, type GroupCut, type GroupCutEffect, NO_GROUP_CUT } from "../core/node/group-cut.ts";
import type { GroupCutUpdate, GroupCutStep } from "../../replication/core/journal/group-cut.ts";

export type GroupMember = {
  readonly guest: string;
  readonly group: string | undefined;
  /** Whether the guest gets its regular recovery points from this node. */
  readonly isLocal: boolean;
};

export type GroupCutterOptions = {
  readonly listMembers: () => readonly GroupMember[];
  readonly notifyEngine: (guest: string, step: GroupCutStep) => void;
  /** Requests an immediate recovery point of the guest. */
  readonly requestPoint: (guest: string) => void;
};

export class GroupCutter {
  readonly #options: GroupCutterOptions;
  readonly #groups = new Map<string, GroupCut>();

  constructor(options: GroupCutterOptions) {
    this.#options = options;
  }

  onEngineUpdate(guest: string, update: GroupCutUpdate): void {
    const all = this.#options.listMembers();
    const group = all.find((each) => each.guest === guest)?.group;
    const members = all.filter((each) => group !== undefined && each.group === group);
    const { state, effects } = advanceGroupCut(
      this.#groups.get(group ?? "") ?? NO_GROUP_CUT,
      { guest, update },
      {
        members: members.map((member) => member.guest),
        absent: members.filter(({ isLocal }) => !isLocal).map((member) => member.guest),
        nowMs: Date.now(),
      },
    );
    this.#groups.set(group ?? "", state);
    effects.forEach((effect) => this.#perform(effect));
  }

  #perform(effect: GroupCutEffect): void {
    if (effect.to === "courier") {
      this.#options.requestPoint(effect.guest);
    } else {
      this.#options.notifyEngine(effect.guest, effect.step);
    }
  }
}
