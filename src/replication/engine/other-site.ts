/**
 * Another site may run the guest by now, started there from a recovery point: its vault says so. Then the guest stands still here.
 * What it sends is held, it is neither taken over nor booted, and nothing of it is deleted.
 *
 * That state is kept in the run directory, because the next engine must not begin by letting the guest run.
 *
 * A guest that moves there in order starts there from its last point, which shows what the disks held when it stood still. No side
 * here may take it over any more by then: the pair is given up, and the quorum has let the side that ran the guest go on alone.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { replaceFileSync } from "../../platform/linux/atomic-file.ts";
import { type AgentMessage } from "../core/assignment.ts";
import { type QuorumRequest } from "../core/quorum-record.ts";
import { OTHER_SITE_FILE } from "../core/journal/other-site-file.ts";
import { type Performers, type Side, type SideEvent } from "../core/side-state.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { type GuestOutput } from "./guest/guest-output.ts";
import { type GuestWatch } from "./guest/guest-watch.ts";
import { roleOf, stateName } from "./guest/side-predicates.ts";
import { type QuorumRequests } from "./quorum-requests.ts";

export type OtherSiteOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  readonly problems: Map<string, string>;
  readonly output: Pick<GuestOutput, "performers" | "hold">;
  /** The guest stands still, so nobody writes to its disks; false: it goes on in the same QEMU. */
  readonly onStill: (isStill: boolean) => void;
  /** Gives the session of the pair up, if there is one. */
  readonly leavePair: () => void;
  readonly watch: Pick<GuestWatch, "pause">;
  readonly quorum: Pick<QuorumRequests, "ask" | "force">;
  readonly side: () => Side;
  readonly post: (event: SideEvent) => void;
  readonly onTrouble: () => void;
  /** Ends this engine, because only a new one can resume the guest in the pair's present state. */
  readonly leaveToNext: (message: string) => void;
};

/** Who started the guest there, and why. `move`: see AgentMessage. */
type Start = { readonly by: string; readonly reason: string; readonly move?: string | undefined };

export class OtherSite {
  readonly #options: OtherSiteOptions;
  readonly #path: string;
  #start: Start | undefined;
  #isStill = false;

  constructor(options: OtherSiteOptions) {
    this.#options = options;
    this.#path = join(options.runDirectory, OTHER_SITE_FILE);
    try {
      this.#start = JSON.parse(readFileSync(this.#path, "utf8")) as Start;
    } catch {
      this.#start = undefined;
    }
    this.#tell();
  }

  /** Why the guest stands still, for people; undefined while it may run here. */
  get obstacle(): string | undefined {
    return this.#start === undefined
      ? undefined
      : `the guest runs at another site by now, where ${this.#start.by} started it from a recovery point (${this.#start.reason}): it ` +
          "stands still here, and nothing is deleted; bring it back from there, or end it there, before it runs here again";
  }

  /** Whether the guest moves there in order, so that no standby is wanted here. */
  get isMoving(): boolean {
    return this.#start?.move !== undefined;
  }

  /** The move for which the guest stands still, once no side of this site can take it over; otherwise undefined. */
  get movedFor(): string | undefined {
    return this.#isStill && stateName(this.#options.side()) === "alone" ? this.#start?.move : undefined;
  }

  readonly performers: Pick<Performers, "openOutput" | "leaseOutput"> = {
    openOutput: (effect) => {
      this.#pass(() => {
        this.#options.output.performers.openOutput(effect);
      });
    },
    leaseOutput: (effect) => {
      this.#pass(() => {
        this.#options.output.performers.leaseOutput(effect);
      });
    },
  };

  /** The quorum for takeovers. While the guest must not go on here, a request to take over finds it unreachable. */
  readonly quorum: OtherSiteOptions["quorum"] = {
    ask: async (request: QuorumRequest) => {
      if (this.#start !== undefined && request.change.tag === "takeOver") {
        const { requestId } = request;
        this.#options.post({ tag: "quorumAnswered", requestId, outcome: { tag: "unreachable" } });
      } else {
        await this.#options.quorum.ask(request);
      }
    },
    force: (override, onGranted) => this.#options.quorum.force(override, onGranted),
  };

  take({ by, reason, move }: Extract<AgentMessage, { tag: "superseded" }>): void {
    const before = this.#start;
    this.#start = by === null ? undefined : { by, reason, move };
    if (JSON.stringify(before) === JSON.stringify(this.#start)) {
      return;
    }
    this.#keep();
    this.#tell();
    if (this.#start !== undefined) {
      this.keepStill();
      if (this.isMoving) {
        this.#options.leavePair();
      }
    } else if (this.#isPrimary) {
      this.#options.onStill(false);
      this.#options.leaveToNext("the guest may run here again, for it does not run at another site any more");
    }
    this.#options.onTrouble();
  }

  get #isPrimary(): boolean {
    return roleOf(this.#options.side()) === "primary";
  }

  #pass(pass: () => void): void {
    if (this.#start === undefined) {
      pass();
    } else {
      this.keepStill();
    }
  }

  /** Stops the guest and holds its output, if it runs at another site and this side is the primary. */
  keepStill(): void {
    if (this.#start !== undefined && this.#isPrimary) {
      this.#options.output.hold();
      void this.#options.watch.pause("begin").then((isDone) => {
        this.#isStill = isDone;
        this.#options.onStill(isDone);
      });
    }
  }

  #tell(): void {
    const { problems, log } = this.#options;
    const { obstacle } = this;
    if (obstacle === undefined) {
      problems.delete("superseded");
    } else {
      problems.set("superseded", obstacle);
      log.warn({}, obstacle);
    }
  }

  #keep(): void {
    try {
      if (this.#start === undefined) {
        rmSync(this.#path, { force: true });
      } else {
        replaceFileSync(this.#path, JSON.stringify(this.#start));
      }
    } catch (error) {
      this.#options.log.error({ error }, "the next engine will not know whether the guest runs at another site");
    }
  }
}
