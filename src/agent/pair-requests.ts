/**
 * Executor of GuestPair role requests (role-request.ts): switchovers, manual failovers and the start of a shut-down guest.
 *
 * A performed failover is recorded as failover.json in the guest's run directory until the request is removed, so that
 * a restarted agent does not kill QEMU twice for one request.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { planRoleRequest, type RoleRequestAction } from "./core/role-request.ts";
import type { RoleRequest } from "./core/pair-assignment.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { GuestRunner } from "./guest-runner.ts";
import { tryWriteStateFile, removeStateFile } from "../platform/linux/state-file.ts";

/** The guest runner's operations that requests use. */
export type RequestTarget = Pick<
  GuestRunner,
  "readStatus" | "requestSwitchover" | "failGuest" | "startEnded" | "moveQuorum" | "force" | "releaseVolumes"
>;

/** The agent's operations that this module uses. */
export interface RequestControl {
  /** Undefined when the guest is not assigned here. */
  findGuest(guest: string): RequestTarget | undefined;
}

export type PairRequestsOptions = {
  readonly node: string;
  readonly runDirectory: string;
  readonly control: RequestControl;
  readonly log: Log;
};

export class PairRequests {
  onErrorChanged: (guest: string) => void = () => undefined;

  readonly #options: PairRequestsOptions;
  #requests = new Map<string, RoleRequest>();
  readonly #requestedKeys = new Map<string, string>();
  readonly #movedAtMs = new Map<string, number>();
  readonly #forcedAtMs = new Map<string, number>();
  readonly #errors = new Map<string, string>();

  constructor(options: PairRequestsOptions) {
    this.#options = options;
  }

  setRequests(requests: readonly RoleRequest[]): void {
    this.#requests = new Map(requests.map((request) => [request.guest, request]));
    for (const guest of this.#requestedKeys.keys()) {
      if (!this.#requests.has(guest)) {
        this.#forgetSwitchover(guest);
      }
    }
    for (const guest of this.#requests.keys()) {
      this.guestChanged(guest);
    }
  }

  readRequest(guest: string): RoleRequest | undefined {
    return this.#requests.get(guest);
  }

  /** Returns why the last request was refused, with the fix. */
  readError(guest: string): string | undefined {
    return this.#errors.get(guest);
  }

  /** To be called when the status of a guest may have changed. */
  guestChanged(guest: string): void {
    const request = this.#requests.get(guest);
    const target = this.#options.control.findGuest(guest);
    if (request === undefined || target === undefined) {
      return;
    }
    const { peerNode, report, enginePid, supervision, migration } = target.readStatus();
    const actions = planRoleRequest({
      node: this.#options.node,
      peerNode,
      request,
      report,
      migration: supervision === "migrating" ? migration : undefined,
      enginePid,
      requestedKey: this.#requestedKeys.get(guest),
      hasFailedOver: existsSync(this.#failoverPath(guest)),
      isShutDown: supervision === "ended",
      sinceQuorumMoveMs: monotonicMs() - (this.#movedAtMs.get(guest) ?? -Infinity),
      sinceOverrideMs: monotonicMs() - (this.#forcedAtMs.get(guest) ?? -Infinity),
    });
    for (const action of actions) {
      this.#apply(request, action, target);
    }
  }

  #apply(request: RoleRequest, action: RoleRequestAction, target: RequestTarget): void {
    const { guest } = request;
    switch (action.tag) {
      case "requestSwitchover":
        this.#requestedKeys.set(guest, action.key);
        void this.#requestSwitchover(request, target);
        break;
      case "failGuest":
        if (!tryWriteStateFile(this.#failoverPath(guest), { version: 1 }, this.#options.log)) {
          break; // Without the file the next agent would kill QEMU again.
        }
        this.#options.log.warn({ guest }, "killing the VM's QEMU, as its GuestPair requests; the peer takes over");
        target.failGuest();
        break;
      case "startGuest":
        this.#options.log.info({ guest }, "starting the VM again, as its GuestPair requests");
        target.startEnded();
        break;
      case "force": {
        const { who, why, at } = action.override;
        this.#forcedAtMs.set(guest, monotonicMs());
        target.force({ who, why, at, term: request.latestTerm, hasOtherVolumes: request.hasOtherVolumes });
        break;
      }
      case "releaseVolumes":
        target.releaseVolumes();
        break;
      case "moveQuorum":
        this.#movedAtMs.set(guest, monotonicMs());
        target.moveQuorum(action.to);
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

  async #requestSwitchover({ guest, roles }: RoleRequest, target: RequestTarget): Promise<void> {
    this.#options.log.info({ guest, ...roles }, "switching the VM over, as its GuestPair requests");
    const response = await target.requestSwitchover();
    if (response.accepted) {
      this.#setError(guest, undefined);
      return;
    }
    this.#options.log.warn({ guest }, `the switchover was refused: ${response.message}`);
    this.#setError(guest, `the switchover to ${roles.primary} was refused: ${response.message}`);
  }

  #forgetSwitchover(guest: string): void {
    this.#requestedKeys.delete(guest);
    this.#setError(guest, undefined);
  }

  #setError(guest: string, error: string | undefined): void {
    if (this.#errors.get(guest) === error) {
      return;
    }
    if (error === undefined) {
      this.#errors.delete(guest);
    } else {
      this.#errors.set(guest, error);
    }
    this.onErrorChanged(guest);
  }

  #failoverPath(guest: string): string {
    return join(this.#options.runDirectory, guest, "failover.json");
  }
}
