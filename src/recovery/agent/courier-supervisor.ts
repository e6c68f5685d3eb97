/**
 * Agent-side supervisor of disaster recovery: runs the couriers of this node's guests, divides bandwidth between them,
 * and tracks whether another site has started a guest.
 *
 * failback-supervisor.ts restores a guest's disks from the vault.
 *
 * The engine reports whether this side is the sender. The vault notifies a courier immediately when its guest is
 * started elsewhere. Without a courier the agent polls the vault, before each boot and every 20 s, because both sides
 * of a pair need to know.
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

/** The disaster recovery status of one guest. */
export type GuestRecovery = {
  readonly guest: string;
  readonly order: RecoveryOrder;
  readonly courierPid: number | null;
  readonly report: CourierReport;
};

/** The site that blocks a guest from booting here. */
export type BootObstacle = Whereabouts & {
  /**
   * Set for a failback to pod volumes. Takes the pod's QEMU, which must not run until this resolves with true, meaning
   * that the disks are restored. Resolves with false if the failback is cancelled or `signal` is aborted.
   */
  readonly bringBack?: ((qemu: FoundGuest, signal: AbortSignal) => Promise<boolean>) | undefined;
};

type Guest = FailbackState & {
  /**
   * Stops the courier after this side ceases to be the sender. Delayed, because a starting engine is briefly not the sender.
   */
  stopping: NodeJS.Timeout | undefined;
  /** Whether the vault has no record of `said`. */
  isForgotten: boolean;
  hasDuty: boolean;
  /** The location last sent to the engine. Null also if the policy lets a superseded guest keep running here. */
  otherSite: Whereabouts | null | undefined;
};

const SHARE_MS = 1_000;
const ASK_MS = 20_000;
/** How long a boot waits for the vault. An unreachable vault must not block the guest. */
const BOOT_PATIENCE_MS = 3_000;
const ASK_TIMEOUT_MS = 10_000;
const STOP_AFTER_MS = 10_000;

/** A location received for a cancelled failback does not apply to the DRPolicy that follows it. */
const hasEnded = (order: RecoveryOrder, next: RecoveryOrder | undefined): boolean =>
  next === undefined || (isOrderOfReturn(order) && next.guest.uid !== order.guest.uid);

export class CourierSupervisor {
  readonly #options: CourierSupervisorOptions;
  readonly #guests = new Map<string, Guest>();
  readonly #failbacks: FailbackSupervisor;
  readonly #timers: readonly NodeJS.Timeout[];
  /** Receives the engines' updates on group snapshots. */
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

  /** Call with all guests of the node whenever one changes. */
  follow(assignments: readonly GuestAssignment[]): void {
    this.#failbacks.follow(assignments);
    const orders = new Map(
      assignments.flatMap(({ guest, recovery, disks }) =>
        recovery === undefined ? [] : [[guest, { order: recovery, disks }] as const],
      ),
    );
    for (const [guest] of [...this.#guests].filter(([each, { order }]) => hasEnded(order, orders.get(each)?.order))) {
      this.#hear(guest, null); // That vault is no longer polled, and the guest should run here.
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
          this.#tell(guest, known, known.said); // The new order may change whether the guest must pause.
        }
      }
    }
  }

  /** Applies an engine's report. Also called, without `recovery`, when the engine has exited. */
  reported(guest: string, { recovery, role, state }: Partial<EngineReport>): void {
    this.#failbacks.noteSync(guest, role === "standby" && state === "holding");
    const known = this.#guests.get(guest);
    if (known !== undefined) {
      known.hasDuty = recovery?.hasDuty === true;
      this.#followDuty(guest, known);
    }
  }

  /** A courier runs while this side is the sender, and after a shutdown until the vault has the final point. */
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
   * Call before booting a guest. Resolves with the other site that runs it, or undefined if there is none or it is
   * unknown. On a plain host a failback completes before this resolves, which may take hours. Rejects with a
   * user-facing message if the disks hold an interrupted failback that cannot resume.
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
          ? "starting the VM although its vault is unreachable: check that no other site runs it"
          : "not starting the VM: its vault is unreachable and last reported it running at another site";
      log.warn({ guest, error }, says);
      return remembered;
    });
    // Record this before any disk write: a host that loses power must not boot from a partial failback.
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

  /**
   * Why the VM is stopped here, as received by this agent or an earlier one. Omits the failback point, which needs the vault.
   */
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
   * Polls the vault for the guest's location unless its courier receives it anyway. A courier is not notified of a failback.
   */
  #askIfAlone(guest: string, known: Guest): void {
    if (known.courier === undefined || known.courier.report?.state === "standsStill") {
      this.#ask(guest, known, ASK_TIMEOUT_MS)
        .then((site) => {
          // The order may have ended during the query.
          if (this.#guests.get(guest) === known) {
            this.#hear(guest, site);
          }
        })
        .catch((error: unknown) => {
          this.#options.log.debug({ guest, error }, "cannot query the vault for the VM's location");
        });
    }
  }

  async #ask(guest: string, known: Guest, timeoutMs: number): Promise<Whereabouts | null> {
    try {
      // A guest that kept running here cannot fail back, because its two histories have diverged.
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

  /** Whether the guest must pause here while another site runs it. After a partial failback its disks are unusable. */
  #standsStill(guest: string, order: RecoveryOrder, said: Guest["said"]): boolean {
    return order.whenSuperseded !== "Alert" || said?.isPlanned === true || this.#failbacks.isMarked(guest);
  }

  /** Records the guest's location as reported by the vault. Returns the location sent to the engine. */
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
