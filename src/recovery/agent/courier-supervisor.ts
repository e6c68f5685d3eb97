/**
 * The recovery points of all guests of this node, as far as its agent has to do with them: couriers where points are sent from here,
 * what each of them may send, and whether another site runs a guest by now.
 *
 * failback-supervisor.ts restores the disks of a guest that returns from the vault.
 *
 * The engine says whether this side has the duty. A courier hears from the vault at once when the guest was started elsewhere. Where
 * no courier runs the agent asks: before a guest is booted, and every 20 s, for both sides of a pair have to know.
 */
import { join } from "node:path";
import { isOrderOfReturn } from "../../api/return-order.ts";
import { planCourierShares } from "../core/node/courier-shares.ts";
import { type EngineReport, type FoundGuest, type GuestAssignment } from "../../replication/core/assignment.ts";
import { type GroupCutStep } from "../../replication/core/journal/group-cut.ts";
import {
  type CourierReport,
  type RecoveryOrder,
  type Supersession,
  type Whereabouts,
} from "../../replication/core/journal/recovery-order.ts";
import { SOURCE_SOCKET } from "../../replication/core/journal/source-port.ts";
import { readFinalPoint, removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import { askForOtherSite, explainForgotten } from "../courier/site-query.ts";
import { CourierRunner } from "./courier-runner.ts";
import { GroupCutter } from "./group-cutter.ts";
import { keepOtherSite, readOtherSite } from "./site-state-file.ts";
import { reportReturn, reportSuperseded } from "./superseded-report.ts";
import { type CourierEnvironment, type FailbackState, FailbackSupervisor } from "./failback-supervisor.ts";

export type CourierSupervisorOptions = CourierEnvironment & {
  readonly onGroupCut: (guest: string, step: GroupCutStep) => void;
  /** Null: no other site runs the guest. */
  readonly onOtherSite: (guest: string, site: Whereabouts | null) => void;
};

/** A guest whose points are reported on. */
export type GuestRecovery = {
  readonly guest: string;
  readonly order: RecoveryOrder;
  readonly courierPid: number | null;
  readonly report: CourierReport;
};

/** The site that keeps a guest from being booted here. */
export type BootObstacle = Whereabouts & {
  /**
   * Set if the guest returns to volumes of a pod. Takes the QEMU of that pod, which must not run before this resolves with true:
   * then its disks are back. Resolves with false if the guest does not return any more, or `signal` is aborted.
   */
  readonly bringBack?: ((qemu: FoundGuest, signal: AbortSignal) => Promise<boolean>) | undefined;
};

type Guest = FailbackState & {
  /** Stops the courier of a side that has lost the duty, unless it gets it back: an engine that starts has none for a moment. */
  stopping: NodeJS.Timeout | undefined;
  /** Whether the vault has no record of `said`. */
  isForgotten: boolean;
  hasDuty: boolean;
  /** What the engine was told. It hears of no other site if the policy lets the guest run on here. */
  otherSite: Whereabouts | null | undefined;
};

const SHARE_MS = 1_000;
const ASK_MS = 20_000;
/** The longest time that a guest's boot waits for the vault: a vault that is away must not keep it from running. */
const BOOT_PATIENCE_MS = 3_000;
const ASK_TIMEOUT_MS = 10_000;
const STOP_AFTER_MS = 10_000;

/** What was heard for a return that is called off says nothing of the DRPolicy whose order follows it. */
const hasEnded = (order: RecoveryOrder, next: RecoveryOrder | undefined): boolean =>
  next === undefined || (isOrderOfReturn(order) && next.guest.uid !== order.guest.uid);

export class CourierSupervisor {
  readonly #options: CourierSupervisorOptions;
  readonly #guests = new Map<string, Guest>();
  readonly #failbacks: FailbackSupervisor;
  readonly #timers: readonly NodeJS.Timeout[];
  /** Takes what engines report about the cut of a group. */
  readonly groupCutter: GroupCutter;

  constructor(options: CourierSupervisorOptions) {
    this.#options = options;
    this.#failbacks = new FailbackSupervisor({
      ...options,
      guests: this.#guests,
      configOf: (guest, order) => this.#configOf(guest, order),
      onReturned: (guest) => {
        this.#hear(guest, null);
      },
    });
    this.groupCutter = new GroupCutter({
      listMembers: () =>
        [...this.#guests].map(([guest, { order, courier }]) => ({
          guest,
          group: order.group,
          isHere: courier?.report?.state === "current",
        })),
      tellEngine: options.onGroupCut,
      callCourier: (guest) => {
        this.#guests.get(guest)?.courier?.cutWithGroup();
      },
    });
    this.#timers = [
      setInterval(() => {
        this.#share();
        this.#guests.forEach((known, guest) => {
          known.courier?.check();
          known.returning?.courier.check();
          if (!known.hasDuty) {
            this.#followDuty(guest, known);
          }
        });
      }, SHARE_MS),
      setInterval(() => {
        this.#askForAll();
      }, ASK_MS),
    ];
  }

  /** To be called with all guests of the node whenever one has changed. */
  follow(assignments: readonly GuestAssignment[]): void {
    this.#failbacks.follow(assignments);
    const orders = new Map(
      assignments.flatMap(({ guest, recovery, disks }) =>
        recovery === undefined ? [] : [[guest, { order: recovery, disks }] as const],
      ),
    );
    for (const [guest] of [...this.#guests].filter(([each, { order }]) => hasEnded(order, orders.get(each)?.order))) {
      this.#hear(guest, null); // Nobody asks that vault any more, and the guest is to run here.
      this.#stop(guest);
      this.#guests.delete(guest);
      removeFinalPoint(join(this.#options.runDirectory, guest));
    }
    for (const [guest, { order, disks }] of orders) {
      const known = this.#guests.get(guest);
      if (known === undefined) {
        this.#guests.set(guest, {
          order,
          disks,
          courier: undefined,
          stopping: undefined,
          said: undefined,
          isHeard: true,
          isForgotten: false,
          hasDuty: false,
          otherSite: undefined,
          returning: undefined,
        });
      } else {
        known.order = order;
        known.disks = disks;
        known.courier?.configure(this.#configOf(guest, order));
        if (known.said !== undefined) {
          this.#tell(guest, known, known.said); // The order says whether the guest stands still for that.
        }
      }
    }
  }

  /** Takes an engine's report. It is also called when the engine has ended, then without `recovery`. */
  reported(guest: string, { recovery, role, state }: Partial<EngineReport>): void {
    this.#failbacks.noteSync(guest, role === "standby" && state === "holding");
    const known = this.#guests.get(guest);
    if (known !== undefined) {
      known.hasDuty = recovery?.hasDuty === true;
      this.#followDuty(guest, known);
    }
  }

  /** A courier runs while the engine has the duty, and after a shutdown until the vault has the final point. */
  #followDuty(guest: string, known: Guest): void {
    if (known.hasDuty || readFinalPoint(join(this.#options.runDirectory, guest))?.uid === known.order.guest.uid) {
      clearTimeout(known.stopping);
      known.stopping = undefined;
      known.courier ??= this.#start(guest, known);
    } else if (known.courier !== undefined) {
      known.stopping ??= setTimeout(() => {
        this.#stop(guest);
      }, STOP_AFTER_MS);
    }
  }

  /** Undefined where no points are sent from here, unless another site runs the guest. */
  readReport(guest: string): CourierReport | undefined {
    const { courier, returning, said = null, isHeard = true, isForgotten } = this.#guests.get(guest) ?? {};
    if (said === null) {
      return courier?.report;
    }
    if (isForgotten === true) {
      return { ...reportSuperseded(said, isHeard), trouble: { reason: "Superseded", message: explainForgotten(said) } };
    }
    return returning === undefined
      ? (courier?.report ?? reportSuperseded(said, isHeard))
      : reportReturn(said, returning.courier.report);
  }

  list(): readonly GuestRecovery[] {
    return [...this.#guests].flatMap(([guest, { order, courier, returning }]) => {
      const report = this.readReport(guest);
      const courierPid = (returning?.courier ?? courier)?.pid ?? null;
      return report === undefined ? [] : [{ guest, order, courierPid, report }];
    });
  }

  /**
   * To be asked before a guest is booted: the site that runs it by now, undefined when there is none, or nobody can tell for the
   * moment. On a plain host a guest that returns from there has its disks when this resolves, which may take hours.
   * Rejects with a sentence for people if the disks here hold a part of a return that does not go on.
   */
  async findOtherSite(guest: string): Promise<BootObstacle | undefined> {
    await this.#failbacks.refreshMark(guest);
    const known = this.#guests.get(guest);
    const site = known === undefined ? undefined : await this.#askBeforeBoot(guest, known);
    if (site?.bringBack === undefined) {
      await this.#failbacks.assertWhole(guest);
    }
    return site;
  }

  async #askBeforeBoot(guest: string, known: Guest): Promise<BootObstacle | undefined> {
    const said = await this.#ask(guest, known, BOOT_PATIENCE_MS).catch((error: unknown) => {
      const { log } = this.#options;
      const remembered = readOtherSite({ guest, order: known.order });
      const says =
        remembered === undefined
          ? "the guest starts although its vault does not say whether another site runs it: see there"
          : "the guest's vault does not answer, and has said last that the guest runs elsewhere: it is not started";
      log.warn({ guest, error }, says);
      return remembered;
    });
    // Heard before any disk is written: a host that loses its power meanwhile must not boot from half of a return.
    const site = said === undefined ? null : this.#hear(guest, said);
    if (site?.returnPoint === undefined) {
      return site ?? undefined;
    }
    const disks = known.disks.flatMap((disk) => ("path" in disk ? [{ id: disk.id, path: disk.path }] : []));
    if (disks.length < known.disks.length) {
      return { ...site, bringBack: (qemu, signal) => this.#failbacks.bringBackToPod(guest, known, { qemu, signal }) };
    }
    return (await this.#failbacks.bringBack(guest, known, { point: site.returnPoint, disks })) ? undefined : site;
  }

  close(): void {
    this.#timers.forEach(clearInterval);
    for (const guest of this.#guests.keys()) {
      this.#stop(guest);
    }
    this.#guests.clear();
  }

  #start(guest: string, { order }: Guest): CourierRunner {
    const { runDirectory, program, log, onChanged } = this.#options;
    return new CourierRunner({
      config: this.#configOf(guest, order),
      program: program(),
      runDirectory: join(runDirectory, guest),
      log: log.child({ guest }),
      onSuperseded: (site) => {
        if (this.#guests.get(guest)?.said?.at !== site.at) {
          this.#hear(guest, site);
        }
      },
      onReport: () => {
        const { state = "connecting" } = this.#guests.get(guest)?.courier?.report ?? {};
        if (state !== "connecting" && state !== "standsStill") {
          this.#hear(guest, null); // The vault accepts points, so no other site runs the guest.
        }
        this.#share();
        onChanged(guest);
      },
    });
  }

  #configOf(guest: string, order: RecoveryOrder): ConstructorParameters<typeof CourierRunner>[0]["config"] {
    const { node, runDirectory } = this.#options;
    return {
      order,
      node,
      sourceSocket: join(runDirectory, guest, SOURCE_SOCKET),
      superseded: this.#findSupersession(guest, order),
    };
  }

  /** Why the VM is stopped here, as this agent or an earlier one has heard it. A return needs the vault, so it is left out. */
  #findSupersession(guest: string, order: RecoveryOrder): Supersession | undefined {
    const { said = readOtherSite({ guest, order }) ?? null } = this.#guests.get(guest) ?? {};
    if (said === null || isOrderOfReturn(order) || !this.#standsStill(guest, order, said)) {
      return undefined;
    }
    const { generation, by, reason, at, isPlanned } = said;
    return { generation, by, reason, at, isPlanned };
  }

  #stop(guest: string): void {
    const known = this.#guests.get(guest);
    if (known !== undefined) {
      clearTimeout(known.stopping);
      known.courier?.stop();
      known.returning?.end(false);
      known.stopping = undefined;
      known.courier = undefined;
      this.#options.onChanged(guest);
    }
  }

  #share(): void {
    const couriers = [...this.#guests].flatMap(([guest, { order, courier }]) =>
      courier === undefined ? [] : [{ guest, order, isSending: courier.isSending }],
    );
    const shares = planCourierShares(couriers, Date.now());
    for (const { guest } of couriers) {
      this.#guests.get(guest)?.courier?.setShare(shares.get(guest));
    }
  }

  #askForAll(): void {
    for (const [guest, known] of this.#guests) {
      this.#askIfAlone(guest, known);
    }
  }

  /**
   * Asks the vault where the guest runs, unless its courier hears that by itself. A courier does not hear when the
   * guest is to return.
   */
  #askIfAlone(guest: string, known: Guest): void {
    if (known.courier === undefined || known.courier.report?.state === "standsStill") {
      this.#ask(guest, known, ASK_TIMEOUT_MS)
        .then((site) => {
          // The order that was asked about may have ended meanwhile.
          if (this.#guests.get(guest) === known) {
            this.#hear(guest, site);
          }
        })
        .catch((error: unknown) => {
          this.#options.log.debug({ guest, error }, "the vault does not say whether another site runs the guest");
        });
    }
  }

  async #ask(guest: string, known: Guest, timeoutMs: number): Promise<Whereabouts | null> {
    try {
      // A guest that ran on here cannot return: nobody would know which of its two histories to keep.
      const takesBack = this.#standsStill(guest, known.order, known.said);
      const superseded = this.#findSupersession(guest, known.order);
      const said = await askForOtherSite({ order: known.order, takesBack, timeoutMs, superseded });
      known.isHeard = true;
      known.isForgotten = said === "forgotten";
      return said === "forgotten" ? (superseded ?? null) : said;
    } catch (error) {
      known.isHeard = false;
      throw error;
    }
  }

  /** Whether the guest stands still here while another site runs it. After a part of a return it has nothing to run on from. */
  #standsStill(guest: string, order: RecoveryOrder, said: Guest["said"]): boolean {
    return order.whenSuperseded !== "Alert" || said?.isPlanned === true || this.#failbacks.isMarked(guest);
  }

  /** Takes the vault's answer about where the guest runs. Returns what the engine was told. */
  #hear(guest: string, said: Whereabouts | null): Whereabouts | null {
    const known = this.#guests.get(guest);
    if (known === undefined) {
      return null;
    }
    if (JSON.stringify(known.said) !== JSON.stringify(said)) {
      known.said = said;
      known.isForgotten &&= said !== null;
      known.courier?.configure(this.#configOf(guest, known.order));
      keepOtherSite({ guest, order: known.order }, said, this.#options.log);
      this.#options.onChanged(guest);
    }
    if (said?.returnPoint === undefined) {
      known.returning?.end(false);
    }
    return this.#tell(guest, known, said);
  }

  #tell(guest: string, known: Guest, said: Whereabouts | null): Whereabouts | null {
    const site = this.#standsStill(guest, known.order, said) ? said : null;
    if (JSON.stringify(known.otherSite) !== JSON.stringify(site)) {
      known.otherSite = site;
      this.#options.onOtherSite(guest, site);
    }
    return site;
  }
}
