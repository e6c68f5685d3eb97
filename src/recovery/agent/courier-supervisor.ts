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
import { isFailbackSpec } from "../../api/failback-policy.ts";
import { planCourierShares } from "../core/node/courier-shares.ts";
import type { EngineReport, FoundGuest, GuestAssignment } from "../../replication/core/assignment.ts";
import type { GroupCutStep } from "../../replication/core/journal/group-cut.ts";
import type {
  CourierReport,
  RecoverySpec,
  Supersession,
  GuestLocation,
} from "../../replication/core/journal/recovery-spec.ts";
import { SOURCE_SOCKET } from "../../replication/core/journal/source-port.ts";
import { readFinalPoint, removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import { queryOtherSite, explainForgotten } from "../courier/site-query.ts";
import { CourierRunner } from "./courier-runner.ts";
import { GroupCutter } from "./group-cutter.ts";
import { saveOtherSite, readOtherSite, readReleasedStart } from "./site-state-file.ts";
import { reportFailback, reportSuperseded } from "./superseded-report.ts";
import { type CourierEnvironment, type FailbackState, FailbackSupervisor } from "./failback-supervisor.ts";
import { GuestSnapshots } from "./guest-snapshots.ts";
import type { SideSnapshots } from "../../api/snapshot-schemas.ts";

export type CourierSupervisorOptions = CourierEnvironment & {
  readonly onGroupCut: (guest: string, step: GroupCutStep) => void;
  /** Null: no other site runs the guest. */
  readonly onOtherSite: (guest: string, site: GuestLocation | null) => void;
};

/** The disaster recovery status of one guest. */
export type GuestRecovery = {
  readonly guest: string;
  readonly spec: RecoverySpec;
  readonly courierPid: number | null;
  readonly report: CourierReport;
};

/** The site, or the restore, that blocks a guest from booting here. */
export type BootBlocker = Pick<GuestLocation, "by" | "reason"> & {
  /**
   * Set for a failback to pod volumes. Takes the pod's QEMU, which must not run until this resolves with true, meaning
   * that the disks are restored. Resolves with false if the failback is cancelled or `signal` is aborted.
   */
  readonly restoreDisks?: ((qemu: FoundGuest, signal: AbortSignal) => Promise<boolean>) | undefined;
  /** A restore or a failback has not begun, because the volumes were requested as read-only. */
  readonly needsWrites?: boolean | undefined;
};

type Guest = FailbackState & {
  /**
   * Stops the courier after this side ceases to be the sender. Delayed, because a starting engine is briefly not the sender.
   */
  stopTimer: NodeJS.Timeout | undefined;
  /** Whether the vault has no record of `location`. */
  isUnknownToVault: boolean;
  isSender: boolean;
  /** The location last sent to the engine. Null also if the policy lets a superseded guest keep running here. */
  otherSite: GuestLocation | null | undefined;
};

const TICK_INTERVAL_MS = 1_000;
const POLL_INTERVAL_MS = 20_000;
/** How long a boot waits for the vault. An unreachable vault must not block the guest. */
const BOOT_QUERY_TIMEOUT_MS = 3_000;
const QUERY_TIMEOUT_MS = 10_000;
const STOP_AFTER_MS = 10_000;

/** A location received for a cancelled failback does not apply to the DRPolicy that follows it. */
const hasEnded = (spec: RecoverySpec, next: RecoverySpec | undefined): boolean =>
  next === undefined || (isFailbackSpec(spec) && next.guest.uid !== spec.guest.uid);

export class CourierSupervisor {
  readonly #options: CourierSupervisorOptions;
  readonly #guests = new Map<string, Guest>();
  /** Also for guests without disaster recovery, which may have been removed in the middle of a restore. */
  readonly #snapshots = new Map<string, GuestSnapshots>();
  readonly #failbacks: FailbackSupervisor;
  readonly #timers: readonly NodeJS.Timeout[];
  /** Receives the engines' updates on group snapshots. */
  readonly groupCutter: GroupCutter;

  constructor(options: CourierSupervisorOptions) {
    this.#options = options;
    this.#failbacks = new FailbackSupervisor({
      ...options,
      guests: this.#guests,
      configOf: (guest, spec) => this.#configOf(guest, spec),
      onFailbackComplete: (guest) => {
        this.#snapshots.get(guest)?.onFailbackComplete();
        this.#recordLocation(guest, null);
      },
    });
    this.groupCutter = new GroupCutter({
      listMembers: () =>
        [...this.#guests].map(([guest, { spec, courier }]) => ({
          guest,
          group: spec.group,
          isLocal: courier?.report?.state === "current",
        })),
      notifyEngine: options.onGroupCut,
      requestPoint: (guest) => {
        this.#guests.get(guest)?.courier?.cutWithGroup();
      },
    });
    this.#timers = [
      setInterval(() => {
        this.#divideBandwidth();
        this.#snapshots.forEach((snapshots) => snapshots.tick());
        this.#guests.forEach((entry, guest) => {
          entry.courier?.check();
          entry.failback?.courier.check();
          if (!entry.isSender) {
            this.#reconcileCourier(guest, entry);
          }
        });
      }, TICK_INTERVAL_MS),
      setInterval(() => this.#pollAll(), POLL_INTERVAL_MS),
    ];
  }

  /** Call with all guests of the node whenever one changes. */
  reconcile(assignments: readonly GuestAssignment[]): void {
    this.#failbacks.reconcile(assignments);
    this.#reconcileSnapshots(assignments);
    const specs = new Map(
      assignments.flatMap(({ guest, recovery, disks }) =>
        recovery === undefined ? [] : [[guest, { spec: recovery, disks }] as const],
      ),
    );
    for (const [guest] of [...this.#guests].filter(([each, { spec }]) => hasEnded(spec, specs.get(each)?.spec))) {
      this.#recordLocation(guest, null); // That vault is no longer polled, and the guest should run here.
      this.#stop(guest);
      this.#guests.delete(guest);
      removeFinalPoint(join(this.#options.runDirectory, guest));
    }
    for (const [guest, { spec, disks }] of specs) {
      const entry = this.#guests.get(guest);
      if (entry === undefined) {
        this.#guests.set(guest, {
          spec,
          disks,
          courier: undefined,
          stopTimer: undefined,
          location: undefined,
          isVaultReachable: true,
          isUnknownToVault: false,
          isSender: false,
          otherSite: undefined,
          failback: undefined,
        });
      } else {
        entry.spec = spec;
        entry.disks = disks;
        entry.courier?.configure(this.#configOf(guest, spec));
        if (entry.location !== undefined) {
          this.#notifyEngine(guest, entry, entry.location); // The new spec may change whether the guest must pause.
        }
      }
    }
  }

  #reconcileSnapshots(assignments: readonly GuestAssignment[]): void {
    const { markerDirectory, runDirectory } = this.#options;
    for (const [guest, snapshots] of this.#snapshots) {
      if (!assignments.some((each) => each.guest === guest)) {
        snapshots.close();
        this.#snapshots.delete(guest);
      }
    }
    for (const assignment of assignments.filter(({ qemu }) => qemu.tag === "pod")) {
      const { guest } = assignment;
      const snapshots =
        this.#snapshots.get(guest) ??
        new GuestSnapshots(assignment, {
          ...this.#options,
          recordPath: join(markerDirectory ?? runDirectory, `${guest}.restore.json`),
          readCourier: () => this.readReport(guest),
          stopSending: () => {
            removeFinalPoint(join(runDirectory, guest));
            this.#stop(guest);
          },
        });
      snapshots.configure(assignment);
      this.#snapshots.set(guest, snapshots);
    }
  }

  readSnapshots(guest: string): SideSnapshots | undefined {
    return this.#snapshots.get(guest)?.report;
  }

  /** Applies an engine's report. Also called, without `recovery`, when the engine has exited. */
  onEngineReport(guest: string, report: Partial<EngineReport>): void {
    const { recovery, role, state } = report;
    this.#snapshots.get(guest)?.onEngineReport(report);
    this.#failbacks.recordSyncState(guest, role === "standby" && state === "holding");
    const entry = this.#guests.get(guest);
    if (entry !== undefined) {
      entry.isSender = recovery?.hasDuty === true;
      this.#reconcileCourier(guest, entry);
    }
  }

  /** A courier runs while this side is the sender, and after a shutdown until the vault has the final point. */
  #reconcileCourier(guest: string, entry: Guest): void {
    if (entry.isSender || readFinalPoint(join(this.#options.runDirectory, guest))?.uid === entry.spec.guest.uid) {
      clearTimeout(entry.stopTimer);
      entry.stopTimer = undefined;
      entry.courier ??= this.#start(guest, entry);
    } else if (entry.courier !== undefined) {
      entry.stopTimer ??= setTimeout(() => this.#stop(guest), STOP_AFTER_MS);
    }
  }

  /** Undefined where no points are sent from here, unless another site runs the guest. */
  readReport(guest: string): CourierReport | undefined {
    const {
      courier,
      failback,
      location = null,
      isVaultReachable = true,
      isUnknownToVault,
    } = this.#guests.get(guest) ?? {};
    if (location === null) {
      return courier?.report;
    }
    if (isUnknownToVault === true) {
      return {
        ...reportSuperseded(location, isVaultReachable),
        trouble: { reason: "Superseded", message: explainForgotten(location) },
      };
    }
    return failback === undefined
      ? (courier?.report ?? reportSuperseded(location, isVaultReachable))
      : reportFailback(location, failback.courier.report);
  }

  list(): readonly GuestRecovery[] {
    return [...this.#guests].flatMap(([guest, { spec, courier, failback }]) => {
      const report = this.readReport(guest);
      const courierPid = (failback?.courier ?? courier)?.pid ?? null;
      return report === undefined ? [] : [{ guest, spec, courierPid, report }];
    });
  }

  /**
   * Call before booting a guest. Resolves with the other site that runs it, or undefined if there is none or it is
   * unknown. On a plain host a failback completes before this resolves, which may take hours. Rejects with a
   * user-facing message if the disks hold an interrupted failback that cannot resume.
   */
  async findOtherSite(guest: string, isReadOnly = false): Promise<BootBlocker | undefined> {
    await this.#failbacks.refreshMarker(guest);
    const entry = this.#guests.get(guest);
    const site = entry === undefined ? undefined : await this.#queryBeforeBoot(guest, entry, isReadOnly);
    if (site?.restoreDisks === undefined && site?.needsWrites !== true) {
      await this.#failbacks.assertDisksConsistent(guest);
    }
    return site ?? this.#findRestore(guest, isReadOnly);
  }

  #findRestore(guest: string, isReadOnly: boolean): BootBlocker | undefined {
    const snapshots = this.#snapshots.get(guest);
    if (snapshots?.needsVolumes() !== true) {
      return undefined;
    }
    const blocker = { by: "the operator", reason: "a restore" };
    return isReadOnly && snapshots.isRestoring
      ? { ...blocker, needsWrites: true }
      : { ...blocker, restoreDisks: (qemu, signal) => snapshots.useVolumes(qemu, signal, isReadOnly) };
  }

  async #queryBeforeBoot(guest: string, entry: Guest, isReadOnly: boolean): Promise<BootBlocker | undefined> {
    const location = await this.#queryLocation(guest, entry, BOOT_QUERY_TIMEOUT_MS).catch((error: unknown) => {
      const { log } = this.#options;
      const stored = readOtherSite({ guest, spec: entry.spec });
      const message =
        stored === undefined
          ? "starting the VM although its vault is unreachable: check that no other site runs it"
          : "not starting the VM: its vault is unreachable and last reported it running at another site";
      log.warn({ guest, error }, message);
      return stored;
    });
    // Record this before any disk write: a host that loses power must not boot from a partial failback.
    const site = location === undefined ? null : this.#recordLocation(guest, location);
    if (site?.returnPoint === undefined) {
      return site ?? undefined;
    }
    if (isReadOnly) {
      return { ...site, needsWrites: true };
    }
    const disks = entry.disks.flatMap((disk) => ("path" in disk ? [{ id: disk.id, path: disk.path }] : []));
    if (disks.length < entry.disks.length) {
      return {
        ...site,
        restoreDisks: (qemu, signal) => this.#failbacks.restorePodVolumes(guest, entry, { qemu, signal }),
      };
    }
    return (await this.#failbacks.restoreDisks(guest, entry, { point: site.returnPoint, disks })) ? undefined : site;
  }

  close(): void {
    this.#timers.forEach(clearInterval);
    this.#reconcileSnapshots([]);
    for (const guest of this.#guests.keys()) {
      this.#stop(guest);
    }
    this.#guests.clear();
  }

  #start(guest: string, { spec }: Guest): CourierRunner {
    const { runDirectory, program, log, onChanged } = this.#options;
    return new CourierRunner({
      config: this.#configOf(guest, spec),
      program: program(),
      runDirectory: join(runDirectory, guest),
      log: log.child({ guest }),
      onSuperseded: (site) => {
        if (this.#guests.get(guest)?.location?.at !== site.at) {
          this.#recordLocation(guest, site);
        }
      },
      onReport: () => {
        const { state = "connecting" } = this.#guests.get(guest)?.courier?.report ?? {};
        if (state !== "connecting" && state !== "standsStill") {
          this.#recordLocation(guest, null); // The vault accepts points, so no other site runs the guest.
        }
        this.#divideBandwidth();
        onChanged(guest);
      },
    });
  }

  #configOf(guest: string, spec: RecoverySpec): ConstructorParameters<typeof CourierRunner>[0]["config"] {
    const { node, runDirectory } = this.#options;
    return {
      order: spec,
      node,
      sourceSocket: join(runDirectory, guest, SOURCE_SOCKET),
      superseded: this.#findSupersession(guest, spec),
      released: readReleasedStart({ guest, spec }),
    };
  }

  /**
   * Why the VM is stopped here, as received by this agent or an earlier one. Omits the failback point, which needs the vault.
   */
  #findSupersession(guest: string, spec: RecoverySpec): Supersession | undefined {
    const { location = readOtherSite({ guest, spec }) ?? null } = this.#guests.get(guest) ?? {};
    if (location === null || isFailbackSpec(spec) || !this.#mustPause(guest, spec, location)) {
      return undefined;
    }
    const { generation, by, reason, at, isPlanned } = location;
    return { generation, by, reason, at, isPlanned };
  }

  #stop(guest: string): void {
    const entry = this.#guests.get(guest);
    if (entry !== undefined) {
      clearTimeout(entry.stopTimer);
      entry.courier?.stop();
      entry.failback?.end(false);
      entry.stopTimer = undefined;
      entry.courier = undefined;
      this.#options.onChanged(guest);
    }
  }

  #divideBandwidth(): void {
    const couriers = [...this.#guests].flatMap(([guest, { spec, courier }]) =>
      courier === undefined ? [] : [{ guest, spec, isSending: courier.isSending }],
    );
    const shares = planCourierShares(couriers, Date.now());
    for (const { guest } of couriers) {
      this.#guests.get(guest)?.courier?.setShare(shares.get(guest));
    }
  }

  #pollAll(): void {
    for (const [guest, entry] of this.#guests) {
      this.#pollIfNeeded(guest, entry);
    }
  }

  /**
   * Polls the vault for the guest's location unless its courier receives it anyway. A courier is not notified of a failback.
   */
  #pollIfNeeded(guest: string, entry: Guest): void {
    if (entry.courier === undefined || entry.courier.report?.state === "standsStill") {
      this.#queryLocation(guest, entry, QUERY_TIMEOUT_MS)
        .then((site) => {
          // The spec may have been removed during the query.
          if (this.#guests.get(guest) === entry) {
            this.#recordLocation(guest, site);
          }
        })
        .catch((error: unknown) => {
          this.#options.log.debug({ guest, error }, "cannot query the vault for the VM's location");
        });
    }
  }

  async #queryLocation(guest: string, entry: Guest, timeoutMs: number): Promise<GuestLocation | null> {
    try {
      // A guest that kept running here cannot fail back, because its two histories have diverged.
      const canFailBack = this.#mustPause(guest, entry.spec, entry.location);
      const superseded = this.#findSupersession(guest, entry.spec);
      const released = readReleasedStart({ guest, spec: entry.spec });
      const location = await queryOtherSite({ spec: entry.spec, canFailBack, timeoutMs, superseded, released });
      entry.isVaultReachable = true;
      entry.isUnknownToVault = location === "forgotten";
      return location === "forgotten" ? (superseded ?? null) : location;
    } catch (error) {
      entry.isVaultReachable = false;
      throw error;
    }
  }

  /** Whether the guest must pause here while another site runs it. After a partial failback its disks are unusable. */
  #mustPause(guest: string, spec: RecoverySpec, location: Guest["location"]): boolean {
    return spec.whenSuperseded !== "Alert" || location?.isPlanned === true || this.#failbacks.isMarked(guest);
  }

  /** Records the guest's location as reported by the vault. Returns the location sent to the engine. */
  #recordLocation(guest: string, location: GuestLocation | null): GuestLocation | null {
    const entry = this.#guests.get(guest);
    if (entry === undefined) {
      return null;
    }
    if (JSON.stringify(entry.location) !== JSON.stringify(location)) {
      entry.location = location;
      entry.isUnknownToVault &&= location !== null;
      saveOtherSite({ guest, spec: entry.spec }, location, this.#options.log);
      entry.courier?.configure(this.#configOf(guest, entry.spec));
      this.#options.onChanged(guest);
    }
    if (location?.returnPoint === undefined) {
      entry.failback?.end(false);
    }
    return this.#notifyEngine(guest, entry, location);
  }

  #notifyEngine(guest: string, entry: Guest, location: GuestLocation | null): GuestLocation | null {
    const site = this.#mustPause(guest, entry.spec, location) ? location : null;
    if (JSON.stringify(entry.otherSite) !== JSON.stringify(site)) {
      entry.otherSite = site;
      this.#options.onOtherSite(guest, site);
    }
    return site;
  }
}
