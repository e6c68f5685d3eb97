/** Registry of a node's guest runners: starts, updates and removes them. A guest starts only after its previous removal has ended. */
import type { AssignmentAction } from "./core/assignment-change.ts";
import type { GuestAssignment } from "../replication/core/assignment.ts";
import type { Log } from "../platform/telemetry/log.ts";
import type { GuestLauncher } from "./launch/guest-launcher.ts";
import type { GuestRunner } from "./guest-runner.ts";

type GuestRegistryOptions = {
  readonly launcher: GuestLauncher;
  readonly stopTimeoutMs: number;
  readonly log: Log;
  readonly createRunner: (assignment: GuestAssignment) => GuestRunner;
  readonly onRemoved: (guest: string) => void;
};

export class GuestRegistry {
  readonly #options: GuestRegistryOptions;
  readonly #runners = new Map<string, GuestRunner>();
  /** Removals in progress. A guest's name must not be reused until its removal has finished. */
  readonly #removals = new Map<string, Promise<void>>();

  constructor(options: GuestRegistryOptions) {
    this.#options = options;
  }

  get runners(): ReadonlyMap<string, GuestRunner> {
    return this.#runners;
  }

  /** The removals in progress, by guest. */
  get removals(): ReadonlyMap<string, Promise<void>> {
    return this.#removals;
  }

  apply(action: AssignmentAction): void {
    const runner = this.#runners.get("guest" in action ? action.guest : action.assignment.guest);
    switch (action.tag) {
      case "startGuest":
        this.#startGuest(action.assignment);
        break;
      case "reconfigureGuest":
        runner?.reconfigure(action.assignment);
        break;
      case "restartEngine":
        runner?.restartEngine(action.assignment);
        break;
      case "awaitNextStart":
        runner?.awaitNextStart(action.assignment);
        break;
      case "reconcileRelease":
        runner?.reconcileRelease();
        break;
      case "removeGuest":
        this.#removeGuest(action.guest);
        break;
      default:
        action satisfies never;
    }
  }

  #startGuest(assignment: GuestAssignment): void {
    const { createRunner, log } = this.#options;
    const runner = createRunner(assignment);
    this.#runners.set(assignment.guest, runner);
    const before = this.#removals.get(assignment.guest) ?? Promise.resolve();
    before
      .then(() => (this.#runners.get(assignment.guest) === runner ? runner.start() : undefined))
      .catch((error: unknown) => {
        log.error({ error, guest: assignment.guest }, "cannot start the VM's engine");
      });
  }

  #removeGuest(guest: string): void {
    const runner = this.#runners.get(guest);
    if (runner === undefined) {
      return;
    }
    const { ownsGuests } = this.#options.launcher;
    const message = ownsGuests ? "removing it" : "stopping its engine and leaving QEMU running";
    this.#options.log.info({ guest }, `the VM is no longer assigned to this node; ${message}`);
    this.#runners.delete(guest);
    this.#queueRemoval(guest, async () => {
      await runner.remove(this.#options.stopTimeoutMs);
      this.#options.onRemoved(guest);
    });
  }

  /** Kills the QEMU processes of guests that were unassigned while no agent ran. */
  removeUnassigned(assigned: ReadonlySet<string>): void {
    for (const guest of this.#options.launcher.listGuests()) {
      if (!assigned.has(guest) && !this.#removals.has(guest)) {
        this.#options.log.warn({ guest }, "killing the QEMU of a VM that is not assigned to this node");
        this.#queueRemoval(guest, () => this.#options.launcher.kill(guest));
      }
    }
  }

  /** Serializes removals, because the previous one may still be switching the guest over. */
  #queueRemoval(guest: string, remove: () => Promise<void>): void {
    const done = (this.#removals.get(guest)?.then(remove) ?? remove())
      .catch((error: unknown) => {
        this.#options.log.error({ error, guest }, "cannot remove the VM");
      })
      .finally(() => {
        if (this.#removals.get(guest) === done) {
          this.#removals.delete(guest);
        }
      });
    this.#removals.set(guest, done);
  }
}
