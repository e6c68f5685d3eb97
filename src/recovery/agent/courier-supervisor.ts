/**
 * The recovery points of all guests of this node, as far as its agent has to do with them: couriers where points are sent from here,
 * what each of them may send, and whether another site runs a guest by now.
 *
 * A guest that ran at the vault and is to go on here gets its disks back before it is booted: nothing else uses them then. The
 * volumes of a cluster are reached only through a pod, so there the guest's QEMU is started first, and waits without having run.
 * Disks that hold a part of a return are marked (return-marks.ts), and are not booted whatever the order or the vault says.
 *
 * The engine says whether this side has the duty. A courier hears from the vault at once when the guest was started elsewhere. Where
 * no courier runs the agent asks: before a guest is booted, and every 20 s, for both sides of a pair have to know.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { isOrderOfReturn } from "../../api/return-order.ts";
import { planCourierShares } from "../core/node/courier-shares.ts";
import {
  type DiskAssignment,
  type EngineReport,
  type FoundGuest,
  type GuestAssignment,
} from "../../replication/core/assignment.ts";
import { type GroupCutStep } from "../../replication/core/journal/group-cut.ts";
import {
  type CourierReport,
  type RecoveryOrder,
  type Supersession,
  type Whereabouts,
} from "../../replication/core/journal/recovery-order.ts";
import { type MarkedReturnOrder } from "../core/wire/return-mark.ts";
import { LACK_HEAD_FILE, SOURCE_SOCKET } from "../../replication/core/journal/source-port.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { readFinalPoint, removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import { askForOtherSite, explainForgotten } from "../courier/site-query.ts";
import { CourierRunner } from "./courier-runner.ts";
import { GroupCutter } from "./group-cutter.ts";
import { forbidRunning, hasLeftPrelaunch, watchForRun } from "./pod-hold.ts";
import { openPodVolumes } from "./pod-volumes.ts";
import { ReturnMarks } from "./return-marks.ts";
import { keepOtherSite, readOtherSite } from "./site-state-file.ts";
import { reportReturn, reportSuperseded } from "./superseded-report.ts";
import { type EngineProgram } from "../../platform/linux/helper-process.ts";

export type CourierSupervisorOptions = {
  readonly node: string;
  readonly runDirectory: string;
  /** On a disk of the node, for the marks of returns; see return-marks.ts. */
  readonly markDirectory?: string | undefined;
  /** A courier is started like an engine, with main/courier.ts as its module. */
  readonly program: () => EngineProgram;
  readonly log: Log;
  /** The report of the guest's courier is another one, or gone. */
  readonly onChanged: (guest: string) => void;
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

type Guest = {
  order: RecoveryOrder;
  disks: readonly DiskAssignment[];
  courier: CourierRunner | undefined;
  /** Stops the courier of a side that has lost the duty, unless it gets it back: an engine that starts has none for a moment. */
  stopping: NodeJS.Timeout | undefined;
  /** Where the guest runs according to the vault's last answer; undefined until there is an answer. */
  said: Whereabouts | null | undefined;
  /** Whether the vault has answered the last question. */
  isHeard: boolean;
  /** Whether the vault has no record of `said`. */
  isForgotten: boolean;
  hasDuty: boolean;
  /** What the engine was told. It hears of no other site if the policy lets the guest run on here. */
  otherSite: Whereabouts | null | undefined;
  /** Set while the guest's disks come back from the vault. */
  returning: Returning | undefined;
};
/** `isBack` resolves with false when the vault does not give the guest back any more. */
type Returning = {
  readonly courier: CourierRunner;
  readonly isBack: Promise<boolean>;
  readonly end: (isBack: boolean) => void;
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
  /** The disks of all guests of the node, with or without recovery points. */
  #disks = new Map<string, readonly DiskAssignment[]>();
  readonly #marks: ReturnMarks;
  /** The guests whose disks were last seen to be marked. */
  readonly #marked = new Set<string>();
  /** The guests of which this side is a standby in sync. */
  readonly #inSync = new Set<string>();
  readonly #timers: readonly NodeJS.Timeout[];
  /** Takes what engines report about the cut of a group. */
  readonly groupCutter: GroupCutter;

  constructor(options: CourierSupervisorOptions) {
    this.#options = options;
    this.#marks = new ReturnMarks(options.markDirectory);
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
    this.#disks = new Map(assignments.map(({ guest, disks }) => [guest, disks]));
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
    this.#noteSync(guest, role === "standby" && state === "holding");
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

  /** A standby that is in sync has got its disks from the other side, so nothing is left of a return that was broken off. */
  #noteSync(guest: string, isInSync: boolean): void {
    if (!isInSync) {
      this.#inSync.delete(guest);
    } else if (!this.#inSync.has(guest)) {
      this.#inSync.add(guest);
      this.#unmark(guest).catch((error: unknown) => {
        this.#options.log.error({ guest, error }, "cannot remove the mark of a return that was broken off");
      });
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
    const mark = await this.#marks.find(this.#withDisks(guest));
    if (mark === undefined) {
      this.#marked.delete(guest);
    } else {
      this.#marked.add(guest);
    }
    const known = this.#guests.get(guest);
    const site = known === undefined ? undefined : await this.#askBeforeBoot(guest, known);
    if (site?.bringBack === undefined) {
      await this.#assertWhole(guest);
    }
    return site;
  }

  /** A return is complete when the disks hold a whole point and the vault has given the guest back. Its mark is removed then. */
  async #assertWhole(guest: string): Promise<void> {
    const mark = await this.#marks.find(this.#withDisks(guest));
    if (mark === undefined) {
      return;
    }
    const known = this.#guests.get(guest);
    if (mark.isWhole && known?.said === null && known.isHeard) {
      return this.#unmark(guest);
    }
    throw new Error(
      `the guest's disks on ${this.#options.node} hold a part of a return from its vault, so it is not booted from them: ` +
        "keep its disaster recovery or put that back, and finish the return with `twinrun vault return` at the vault, or with " +
        "`kubectl twinrun recovery return` in the cluster that runs the guest; " +
        `if the vault is lost, restore the disks and then delete ${mark.path} on that node`,
    );
  }

  async #unmark(guest: string): Promise<void> {
    await this.#marks.remove(this.#withDisks(guest));
    this.#marked.delete(guest);
  }

  #withDisks(guest: string): Pick<GuestAssignment, "guest" | "disks"> {
    return { guest, disks: this.#disks.get(guest) ?? [] };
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
      return { ...site, bringBack: (qemu, signal) => this.#bringBackToPod(guest, known, { qemu, signal }) };
    }
    return (await this.#bringBack(guest, known, { point: site.returnPoint, disks })) ? undefined : site;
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
    return order.whenSuperseded !== "Alert" || said?.isPlanned === true || this.#marked.has(guest);
  }

  async #bringBackToPod(
    guest: string,
    known: Guest,
    { qemu, signal }: { readonly qemu: FoundGuest; readonly signal: AbortSignal },
  ): Promise<boolean> {
    forbidRunning(qemu);
    const { close, ...volumes } = await openPodVolumes(qemu, known.disks);
    const over = new AbortController();
    try {
      await this.#refuseIfRun(guest, await hasLeftPrelaunch(qemu));
      // The vault may have said something else while the pod was made.
      const point = known.said?.returnPoint;
      let isBack = !signal.aborted && known.said === null;
      if (!signal.aborted && point !== undefined) {
        const hasRun = watchForRun(qemu, AbortSignal.any([signal, over.signal]));
        const order = { point, ...volumes, qmpPath: qemu.qmpPath };
        isBack = await this.#bringBack(guest, known, { ...order, giveUp: hasRun });
        over.abort();
        await this.#refuseIfRun(guest, await hasRun);
      }
      if (isBack) {
        await this.#assertWhole(guest);
      }
      return isBack;
    } finally {
      over.abort();
      close();
    }
  }

  /** No engine has noted what such a guest wrote, so the next return has to compare hashes. */
  async #refuseIfRun(guest: string, hasRun: boolean): Promise<void> {
    if (hasRun) {
      await rm(join(this.#options.runDirectory, guest, LACK_HEAD_FILE), { force: true });
      throw new Error("somebody has let the guest run before its disks were back: its pod is made anew");
    }
  }

  /** Resolves with true when the disks here hold the point, and the vault knows it. The return ends when `giveUp` resolves. */
  async #bringBack(
    guest: string,
    known: Guest,
    { giveUp, ...order }: MarkedReturnOrder & { readonly giveUp?: Promise<unknown> },
  ): Promise<boolean> {
    removeFinalPoint(join(this.#options.runDirectory, guest));
    const markPath = await this.#marks.set(this.#withDisks(guest));
    this.#marked.add(guest);
    if (this.#guests.get(guest) !== known) {
      return false;
    }
    const returning = (known.returning ??= this.#startReturn(guest, known, { ...order, markPath }));
    void giveUp?.then(() => {
      if (known.returning === returning) {
        returning.end(false);
      }
    });
    const isBack = await returning.isBack;
    if (isBack) {
      known.isHeard = true;
      this.#hear(guest, null);
    }
    return isBack;
  }

  #startReturn(guest: string, known: Guest, returning: MarkedReturnOrder): Returning {
    const { runDirectory, program, log, onChanged } = this.#options;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const end = (isBack: boolean): void => {
      courier.stop();
      known.returning = undefined;
      resolve(isBack);
      onChanged(guest);
    };
    known.courier?.stop();
    known.courier = undefined;
    log.info(
      { guest, point: returning.point, afresh: returning.afresh },
      "the guest returns from its vault: its disks are brought to the point that was made there",
    );
    const courier = new CourierRunner({
      config: { ...this.#configOf(guest, known.order), returning },
      program: program(),
      runDirectory: join(runDirectory, guest),
      log: log.child({ guest }),
      onSuperseded: () => undefined,
      onReturned: () => {
        end(true);
      },
      onReport: () => {
        onChanged(guest);
      },
    });
    return { courier, isBack: promise, end };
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
