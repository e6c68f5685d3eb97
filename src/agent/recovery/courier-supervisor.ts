/**
 * The recovery points of all guests of this node, as far as its agent has to do with them: couriers where points are sent from here,
 * what each of them may send, and whether another site runs a guest by now.
 *
 * A guest that ran at the vault and is to go on here gets its disks back before it is booted: nothing else uses them then. The
 * volumes of a cluster are reached only through a pod, so there the guest's QEMU is started first, and waits without having run.
 *
 * The engine says whether this side has the duty. A courier hears from the vault at once when the guest was started elsewhere. Where
 * no courier runs the agent asks: before a guest is booted, and every 20 s, for both sides of a pair have to know.
 */
import { join } from "node:path";
import { planCourierShares } from "../../decide/node/courier-shares.ts";
import {
  type DiskAssignment,
  type EngineReport,
  type FoundGuest,
  type GuestAssignment,
} from "../../protocol/assignment.ts";
import { type GroupCutStep } from "../../protocol/recovery/group-cut.ts";
import { type CourierReport, type RecoveryOrder, type Whereabouts } from "../../protocol/recovery/order.ts";
import { type PodReturnOrder } from "../../protocol/recovery/pod-return.ts";
import { SOURCE_SOCKET } from "../../protocol/recovery/source-port.ts";
import { type Log } from "../../telemetry/log.ts";
import { askForOtherSite } from "./courier-question.ts";
import { CourierRunner } from "./courier-runner.ts";
import { GroupCutter } from "./group-cutter.ts";
import { type EngineProgram } from "../engine-process.ts";
import { openPodVolumes } from "./pod-volumes.ts";
import { keepOtherSite, readOtherSite } from "./site-memory.ts";
import { reportReturn, reportSuperseded } from "./superseded-report.ts";

export type CourierSupervisorOptions = {
  readonly node: string;
  readonly runDirectory: string;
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

export class CourierSupervisor {
  readonly #options: CourierSupervisorOptions;
  readonly #guests = new Map<string, Guest>();
  readonly #timers: readonly NodeJS.Timeout[];
  /** Takes what engines report about the cut of a group. */
  readonly groupCutter: GroupCutter;

  constructor(options: CourierSupervisorOptions) {
    this.#options = options;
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
        this.#guests.forEach(({ courier, returning }) => {
          courier?.check();
          returning?.courier.check();
        });
      }, SHARE_MS),
      setInterval(() => {
        this.#askForAll();
      }, ASK_MS),
    ];
  }

  /** To be called with all guests of the node whenever one has changed. */
  follow(assignments: readonly GuestAssignment[]): void {
    const orders = new Map(
      assignments.flatMap(({ guest, recovery, disks }) =>
        recovery === undefined ? [] : [[guest, { order: recovery, disks }] as const],
      ),
    );
    for (const guest of [...this.#guests.keys()].filter((each) => !orders.has(each))) {
      this.#hear(guest, null); // Nobody asks the vault any more, and the guest is to run here.
      this.#stop(guest);
      this.#guests.delete(guest);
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
  reported(guest: string, { recovery }: Pick<EngineReport, "recovery">): void {
    const known = this.#guests.get(guest);
    if (known === undefined) {
      return;
    }
    if (recovery?.hasDuty === true) {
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
    const { courier, returning, said = null, isHeard = true } = this.#guests.get(guest) ?? {};
    if (said === null) {
      return courier?.report;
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
   */
  async findOtherSite(guest: string): Promise<BootObstacle | undefined> {
    const known = this.#guests.get(guest);
    if (known === undefined) {
      return undefined;
    }
    const said = await this.#ask(known, BOOT_PATIENCE_MS).catch((error: unknown) => {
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
    return { order, node, sourceSocket: join(runDirectory, guest, SOURCE_SOCKET) };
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
    const now = new Date();
    const shares = planCourierShares(couriers, now.getHours() * 60 + now.getMinutes());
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
      this.#ask(known, ASK_TIMEOUT_MS)
        .then((site) => {
          this.#hear(guest, site);
        })
        .catch((error: unknown) => {
          this.#options.log.debug({ guest, error }, "the vault does not say whether another site runs the guest");
        });
    }
  }

  async #ask(known: Guest, timeoutMs: number): Promise<Whereabouts | null> {
    try {
      const said = await askForOtherSite({ order: known.order, takesBack: this.#mayReturn(known), timeoutMs });
      known.isHeard = true;
      return said;
    } catch (error) {
      known.isHeard = false;
      throw error;
    }
  }

  /** A guest that ran on here cannot return: nobody would know which of its two histories to keep. */
  #mayReturn({ order, said }: Guest): boolean {
    return order.whenSuperseded !== "Alert" || said?.isPlanned === true;
  }

  async #bringBackToPod(
    guest: string,
    known: Guest,
    { qemu, signal }: { readonly qemu: FoundGuest; readonly signal: AbortSignal },
  ): Promise<boolean> {
    const { close, ...volumes } = await openPodVolumes(qemu, known.disks);
    const giveUp = (): void => {
      known.returning?.end(false);
    };
    try {
      // The vault may have said something else while the pod was made.
      const point = known.said?.returnPoint;
      if (signal.aborted || point === undefined) {
        return !signal.aborted && known.said === null;
      }
      signal.addEventListener("abort", giveUp);
      return await this.#bringBack(guest, known, { point, ...volumes });
    } finally {
      signal.removeEventListener("abort", giveUp);
      close();
    }
  }

  /** Resolves when the disks here hold the point, and the vault knows it. */
  async #bringBack(guest: string, known: Guest, order: PodReturnOrder): Promise<boolean> {
    known.returning ??= this.#startReturn(guest, known, order);
    const isBack = await known.returning.isBack;
    if (isBack) {
      this.#hear(guest, null);
    }
    return isBack;
  }

  #startReturn(guest: string, known: Guest, returning: PodReturnOrder): Returning {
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
      keepOtherSite({ guest, order: known.order }, said, this.#options.log);
      this.#options.onChanged(guest);
    }
    if (said?.returnPoint === undefined) {
      known.returning?.end(false);
    }
    return this.#tell(guest, known, said);
  }

  #tell(guest: string, known: Guest, said: Whereabouts | null): Whereabouts | null {
    const site = known.order.whenSuperseded === "Alert" && said?.isPlanned !== true ? null : said;
    if (JSON.stringify(known.otherSite) !== JSON.stringify(site)) {
      known.otherSite = site;
      this.#options.onOtherSite(guest, site);
    }
    return site;
  }
}
