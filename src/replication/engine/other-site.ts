/**
 * Fencing of a superseded guest: one that, according to its vault, another site has started from a recovery point. The
 * guest is paused here and its output is buffered. It is neither taken over nor booted, and nothing is deleted.
 *
 * This state is stored in the run directory, so that the next engine does not resume the guest.
 *
 * In a planned move the other site starts from the last point, which has the disks as they were at the pause. By then
 * no side here may take over: the session has ended, and the quorum has let the primary continue alone.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../platform/linux/atomic-file.ts";
import type { AgentMessage } from "../core/assignment.ts";
import type { QuorumRequest } from "../core/quorum-record.ts";
import { OTHER_SITE_FILE } from "../core/journal/other-site-file.ts";
import type { EffectHandlers, Side, SideEvent } from "../core/side-state.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { GuestOutput } from "./guest/guest-output.ts";
import type { GuestWatch } from "./guest/guest-watch.ts";
import { roleOf, stateName } from "./guest/side-predicates.ts";
import type { QuorumRequests } from "./quorum-requests.ts";

export type OtherSiteOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  readonly problems: Map<string, string>;
  readonly output: Pick<GuestOutput, "performers" | "hold">;
  /** Called with true when the guest is paused and no longer writes to its disks, and with false if it continues. */
  readonly onPaused: (isPaused: boolean) => void;
  /** Ends the pair's session, if there is one. */
  readonly leavePair: () => void;
  readonly watch: Pick<GuestWatch, "pause">;
  readonly quorum: Pick<QuorumRequests, "request" | "force">;
  readonly side: () => Side;
  readonly post: (event: SideEvent) => void;
  readonly onProblem: () => void;
  /** Ends this engine, because only a new one can resume the guest in the pair's present state. */
  readonly restartEngine: (message: string) => void;
};

/** Who started the guest there, and why. `move`: see AgentMessage. */
type RemoteStart = { readonly by: string; readonly reason: string; readonly move?: string | undefined };

export class OtherSite {
  readonly #options: OtherSiteOptions;
  readonly #path: string;
  #remoteStart: RemoteStart | undefined;
  #isPaused = false;

  constructor(options: OtherSiteOptions) {
    this.#options = options;
    this.#path = join(options.runDirectory, OTHER_SITE_FILE);
    try {
      this.#remoteStart = JSON.parse(readFileSync(this.#path, "utf8")) as RemoteStart;
    } catch {
      this.#remoteStart = undefined;
    }
    this.#reportProblem();
  }

  /** A user-facing reason why the guest is paused; undefined while it may run here. */
  get blocker(): string | undefined {
    return this.#remoteStart === undefined
      ? undefined
      : `the VM now runs at another site, where ${this.#remoteStart.by} started it from a recovery point (${this.#remoteStart.reason}): it ` +
          "is paused here, and nothing is deleted; fail back, or stop it there, before it runs here again";
  }

  /** True during a planned move, in which no standby is accepted. */
  get isMoving(): boolean {
    return this.#remoteStart?.move !== undefined;
  }

  /** The move for which the guest is paused, once no side of this site can take it over; otherwise undefined. */
  get plannedMove(): string | undefined {
    return this.#isPaused && stateName(this.#options.side()) === "alone" ? this.#remoteStart?.move : undefined;
  }

  readonly performers: Pick<EffectHandlers, "openOutput" | "leaseOutput"> = {
    openOutput: (effect) => {
      this.#unlessSuperseded(() => {
        this.#options.output.performers.openOutput(effect);
      });
    },
    leaseOutput: (effect) => {
      this.#unlessSuperseded(() => {
        this.#options.output.performers.leaseOutput(effect);
      });
    },
  };

  /** The quorum for takeovers. While the guest must not run here, a request to take over finds it unreachable. */
  readonly quorum: OtherSiteOptions["quorum"] = {
    request: async (request: QuorumRequest) => {
      if (this.#remoteStart !== undefined && request.change.tag === "takeOver") {
        const { requestId } = request;
        this.#options.post({ tag: "quorumAnswered", requestId, outcome: { tag: "unreachable" } });
      } else {
        await this.#options.quorum.request(request);
      }
    },
    force: (override, onGranted) => this.#options.quorum.force(override, onGranted),
  };

  update({ by, reason, move }: Extract<AgentMessage, { tag: "superseded" }>): void {
    const before = this.#remoteStart;
    this.#remoteStart = by === null ? undefined : { by, reason, move };
    if (JSON.stringify(before) === JSON.stringify(this.#remoteStart)) {
      return;
    }
    this.#save();
    this.#reportProblem();
    if (this.#remoteStart !== undefined) {
      this.enforcePause();
      if (this.isMoving) {
        this.#options.leavePair();
      }
    } else if (this.#isPrimary) {
      this.#options.onPaused(false);
      this.#options.restartEngine("the VM may run here again because it no longer runs at another site");
    }
    this.#options.onProblem();
  }

  get #isPrimary(): boolean {
    return roleOf(this.#options.side()) === "primary";
  }

  #unlessSuperseded(action: () => void): void {
    if (this.#remoteStart === undefined) {
      action();
    } else {
      this.enforcePause();
    }
  }

  /** Stops the guest and holds its output, if it runs at another site and this side is the primary. */
  enforcePause(): void {
    if (this.#remoteStart !== undefined && this.#isPrimary) {
      this.#options.output.hold();
      void this.#options.watch.pause("begin").then((isDone) => {
        this.#isPaused = isDone;
        this.#options.onPaused(isDone);
      });
    }
  }

  #reportProblem(): void {
    const { problems, log } = this.#options;
    const { blocker } = this;
    if (blocker === undefined) {
      problems.delete("superseded");
    } else {
      problems.set("superseded", blocker);
      log.warn({}, blocker);
    }
  }

  #save(): void {
    try {
      if (this.#remoteStart === undefined) {
        rmSync(this.#path, { force: true });
      } else {
        replaceFileSync(this.#path, JSON.stringify(this.#remoteStart));
      }
    } catch (error) {
      this.#options.log.error({ error }, "the next engine will not know whether the VM runs at another site");
    }
  }
}
