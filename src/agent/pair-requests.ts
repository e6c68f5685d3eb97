/**
 * Executor of GuestPair role requests (role-request.ts): switchovers, manual failovers and the start of a shut-down guest.
 *
 * A performed failover is recorded as failover.json in the guest's run directory until the request is removed, so that
 * a restarted agent does not kill QEMU twice for one request.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { planWish, type WishAction } from "./core/role-request.ts";
import { type RoleRequest } from "./core/pair-assignment.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import { type Log } from "../platform/telemetry/log.ts";
import { type GuestRunner } from "./guest-runner.ts";
import { keepStateFile, removeStateFile } from "../platform/linux/state-file.ts";

/** The guest runner's operations that requests use. */
export type WishedGuest = Pick<
  GuestRunner,
  "readStatus" | "requestSwitchover" | "failGuest" | "startEnded" | "moveQuorum" | "force"
>;

/** The agent's operations that this module uses. */
export interface WishControl {
  /** Undefined when the guest is not assigned here. */
  findGuest(guest: string): WishedGuest | undefined;
}

export type PairRequestsOptions = {
  readonly node: string;
  readonly runDirectory: string;
  readonly control: WishControl;
  readonly log: Log;
};

export class PairRequests {
  onTrouble: (guest: string) => void = () => undefined;

  readonly #options: PairRequestsOptions;
  #wishes = new Map<string, RoleRequest>();
  readonly #askedKeys = new Map<string, string>();
  readonly #movedAtMs = new Map<string, number>();
  readonly #forcedAtMs = new Map<string, number>();
  readonly #troubles = new Map<string, string>();

  constructor(options: PairRequestsOptions) {
    this.#options = options;
  }

  setWishes(wishes: readonly RoleRequest[]): void {
    this.#wishes = new Map(wishes.map((wish) => [wish.guest, wish]));
    for (const guest of this.#askedKeys.keys()) {
      if (!this.#wishes.has(guest)) {
        this.#forgetSwitchover(guest);
      }
    }
    for (const guest of this.#wishes.keys()) {
      this.guestChanged(guest);
    }
  }

  readWish(guest: string): RoleRequest | undefined {
    return this.#wishes.get(guest);
  }

  /** Returns why the last request was refused, with the fix. */
  readTrouble(guest: string): string | undefined {
    return this.#troubles.get(guest);
  }

  /** To be called when the status of a guest may have changed. */
  guestChanged(guest: string): void {
    const wish = this.#wishes.get(guest);
    const wished = this.#options.control.findGuest(guest);
    if (wish === undefined || wished === undefined) {
      return;
    }
    const { peerNode, report, enginePid, supervision, migration } = wished.readStatus();
    const actions = planWish({
      node: this.#options.node,
      peerNode,
      wish,
      report,
      migration: supervision === "migrating" ? migration : undefined,
      enginePid,
      askedKey: this.#askedKeys.get(guest),
      hasFailedOver: existsSync(this.#failoverPath(guest)),
      isResting: supervision === "ended",
      movedBeforeMs: monotonicMs() - (this.#movedAtMs.get(guest) ?? -Infinity),
      forcedBeforeMs: monotonicMs() - (this.#forcedAtMs.get(guest) ?? -Infinity),
    });
    for (const action of actions) {
      this.#apply(wish, action, wished);
    }
  }

  #apply(wish: RoleRequest, action: WishAction, wished: WishedGuest): void {
    const { guest } = wish;
    switch (action.tag) {
      case "requestSwitchover":
        this.#askedKeys.set(guest, action.key);
        void this.#requestSwitchover(wish, wished);
        break;
      case "failGuest":
        if (!keepStateFile(this.#failoverPath(guest), { version: 1 }, this.#options.log)) {
          break; // Without the file the next agent would kill QEMU again.
        }
        this.#options.log.warn({ guest }, "killing the VM's QEMU, as its GuestPair requests; the peer takes over");
        wished.failGuest();
        break;
      case "startGuest":
        this.#options.log.info({ guest }, "starting the VM again, as its GuestPair requests");
        wished.startEnded();
        break;
      case "force": {
        const { who, why, at } = action.override;
        this.#forcedAtMs.set(guest, monotonicMs());
        wished.force({ who, why, at, term: wish.latestTerm });
        break;
      }
      case "moveQuorum":
        this.#movedAtMs.set(guest, monotonicMs());
        wished.moveQuorum(action.to);
        break;
      case "forgetSwitchover":
        this.#forgetSwitchover(guest);
        break;
      case "forgetFailover":
        removeStateFile(this.#failoverPath(guest));
        break;
      default:
        action satisfies never;
    }
  }

  async #requestSwitchover({ guest, roles }: RoleRequest, wished: WishedGuest): Promise<void> {
    this.#options.log.info({ guest, ...roles }, "switching the VM over, as its GuestPair requests");
    const answer = await wished.requestSwitchover();
    if (answer.accepted) {
      this.#setTrouble(guest, undefined);
      return;
    }
    this.#options.log.warn({ guest }, `the switchover was refused: ${answer.message}`);
    this.#setTrouble(guest, `the switchover to ${roles.primary} was refused: ${answer.message}`);
  }

  #forgetSwitchover(guest: string): void {
    this.#askedKeys.delete(guest);
    this.#setTrouble(guest, undefined);
  }

  #setTrouble(guest: string, trouble: string | undefined): void {
    if (this.#troubles.get(guest) === trouble) {
      return;
    }
    if (trouble === undefined) {
      this.#troubles.delete(guest);
    } else {
      this.#troubles.set(guest, trouble);
    }
    this.onTrouble(guest);
  }

  #failoverPath(guest: string): string {
    return join(this.#options.runDirectory, guest, "failover.json");
  }
}
