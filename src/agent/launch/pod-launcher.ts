/**
 * Finds the QEMUs that KubeVirt's launcher pods run on this node, and waits for one where an engine needs one.
 *
 * A QEMU is known by the environment that the hook gave it (api/vmi-contract.ts): guest and node. Anybody's pod can have such an
 * environment, so it has to be in the launcher pod of the replica's own instance, too (node-pods.ts). Its shape is told by
 * `-incoming` in its command line, everything of its pod is reached under /proc/PID/root. This launcher starts nothing: who
 * owns the pods sees from the agent's report which shape is waited for, and makes a pod of it.
 *
 * Which QEMU may be given to an engine that asks for a fresh one: of the wanted shape, never given before, in the state that
 * QEMU starts in (a guest that has run, or memory that was written to, is no fresh one), and known to libvirt as started:
 * a guest that was let go earlier would be taken for paused ever after. One of another shape, or one that is not fresh any more,
 * is killed, so that its pod ends and another can take its place.
 *
 * File in the guest's run directory: pod-qemu.json, {version: 1, bootId, pid, startTime, startedAs, disks}: the QEMU that was
 * given last, written before anybody is told of it. A QEMU that runs its guest without such a file (somebody let it go by
 * hand, or the directory was lost) is adopted all the same: the quorum will tell whether it may run. It is taken to have the disks
 * that are assigned; one that it has not keeps the guest from being protected. While the monitor of such a QEMU does not answer,
 * nobody knows whether it runs the guest, and adoption fails.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { QMP_PATH_IN_POD, qemuEnvironment, SHARED_DIRECTORY_IN_POD } from "../../api/vmi-contract.ts";
import { makeDirectoryFor, readPinnedStart, statPinned } from "../../platform/linux/pinned-files.ts";
import { nameInRoot } from "../../platform/linux/pinned-path.ts";
import {
  type DiskAssignment,
  type FoundGuest,
  hasRunGuest,
  type GuestAssignment,
  type GuestShape,
  type QemuOrigin,
} from "../../replication/core/assignment.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { LaunchFailure, type GuestLauncher, type LaunchedGuest, type LaunchWait } from "./guest-launcher.ts";
import {
  isAlive,
  killProcess,
  readBootId,
  readEnvironment,
  readIdentity,
  readProcText,
  readUser,
  type ProcessIdentity,
} from "../../platform/linux/linux-process.ts";
import { readRunState } from "../../platform/qemu/qmp-query.ts";
import { listPodQemus, type NodePod, type PodSelector, readDomainName } from "./node-pods.ts";
import { readStateFile, removeStateFile, writeStateFile } from "../../platform/linux/state-file.ts";

export type PodLauncherOptions = {
  readonly node: string;
  /** The agent's run directory, in which each guest has a directory of its name. */
  readonly runDirectory: string;
  readonly findPod: (pid: number) => NodePod | undefined;
  readonly log: Log;
};

type StateFile = {
  readonly version: 1;
  readonly bootId: string;
  readonly pid: number;
  readonly startTime: string;
  readonly startedAs: GuestShape;
  readonly disks: readonly DiskAssignment[];
};

type PodQemu = {
  readonly identity: ProcessIdentity;
  readonly guest: string;
  readonly shape: GuestShape;
};

const STATE_VERSION = 1;
const WATCH_MS = 250;
/** How often a pod that is waited for is looked for; a look reads one link of every process. */
const LOOK_MS = 150;
const MONITOR_TIMEOUT_MS = 2_000;
/** A new standby whose monitor is silent for this long hangs. */
const HANG_MS = 30_000;
const COMPLAIN_AFTER_MS = 60_000;
/** What libvirt keeps of each of its guests, as a user and as root (KubeVirt's gate Root); its state is the first thing in it. */
const LIBVIRT_STATUS_DIRECTORIES = ["/var/run/libvirt/qemu/run", "/var/run/libvirt/qemu"];
const LIBVIRT_STARTING = /<domstatus state='[a-z]+' reason='starting up'/;
const LIBVIRT_STATE_BYTES = 1024;
const FRESH_STATE: Readonly<Record<GuestShape, string>> = {
  primary: "prelaunch",
  standby: "inmigrate",
};

export class PodLauncher implements GuestLauncher {
  readonly ownsGuests = false;
  onDied: (guest: string, pid: number) => void = () => undefined;

  readonly #options: PodLauncherOptions;
  readonly #bootId = readBootId();
  /** Every QEMU that somebody was told of and that nobody saw go. */
  readonly #known = new Map<string, FoundGuest>();
  readonly #watch: NodeJS.Timeout;

  constructor(options: PodLauncherOptions) {
    this.#options = options;
    this.#watch = setInterval(() => {
      this.#lookAfterKnown();
    }, WATCH_MS);
  }

  /** Lists no guests, because the agent does not clean up pods: their creator removes them. */
  listGuests(): readonly string[] {
    return [];
  }

  async adopt({ guest, qemu: origin, disks, launcherPods }: GuestAssignment): Promise<LaunchedGuest | undefined> {
    const state = this.#readState(guest);
    if (state !== undefined && isAlive(state)) {
      return this.#give(guest, state, { ...state, origin });
    }
    removeStateFile(this.#statePath(guest));
    let silent: ProcessIdentity | undefined;
    const qemus =
      origin.tag === "pod" ? await this.#listQemus(guest, { namespace: origin.namespace, uids: launcherPods }) : [];
    for (const qemu of qemus) {
      const runState = await this.#readRunState(qemu);
      if (runState === undefined) {
        silent = mayHaveRun(qemu.identity) ? qemu.identity : silent;
      } else if (hasRunGuest(runState)) {
        // An engine may have died while it had the guest stopped for a checkpoint.
        this.#options.log.warn(
          { guest, pid: qemu.identity.pid },
          "a QEMU runs the guest although no engine is known to have let it go",
        );
        return this.#give(guest, qemu.identity, {
          startedAs: qemu.shape,
          disks,
          origin,
        });
      }
    }
    if (silent !== undefined) {
      const says =
        `QEMU ${silent.pid} of ${guest} does not answer on its monitor, and may run the guest: ` +
        "it is asked again; if it hangs for good, delete its VirtualMachineInstance";
      throw new LaunchFailure({ code: "MonitorSilent", pid: silent.pid }, says);
    }
    return undefined;
  }

  async start(assignment: GuestAssignment, as: GuestShape, wait: LaunchWait): Promise<LaunchedGuest> {
    const { guest, qemu: origin, disks } = assignment;
    if (origin.tag !== "pod") {
      const says = `${guest} comes with QEMU arguments, but on this node QEMU runs in pods: assign it by a GuestPair`;
      throw new LaunchFailure({ code: "WrongOrigin", origin: origin.tag }, says);
    }
    await this.kill(guest);
    const { readLauncherPods = () => assignment.launcherPods } = wait;
    let saysAtMs = monotonicMs();
    const silentSinceMs = new Map<number, number>();
    for (;;) {
      throwIfCancelled(guest, wait.signal);
      const pods = { namespace: origin.namespace, uids: readLauncherPods() };
      const fresh = await this.#findFresh(guest, pods, as, silentSinceMs);
      throwIfCancelled(guest, wait.signal);
      if (fresh !== undefined) {
        return this.#give(guest, fresh.identity, { startedAs: as, disks, origin });
      }
      wait.onWaiting();
      if (monotonicMs() >= saysAtMs) {
        this.#options.log.info({ guest, as, pods }, "waiting for a pod whose QEMU has the shape that is needed");
        saysAtMs += COMPLAIN_AFTER_MS;
      }
      await sleep(LOOK_MS, undefined, { signal: wait.signal }).catch(() => undefined);
    }
  }

  /** The QEMU that an engine had. One that was never given has done nothing, and is the next start's. */
  async kill(guest: string): Promise<void> {
    const found = this.#known.get(guest) ?? this.#readState(guest);
    this.#known.delete(guest);
    if (found !== undefined) {
      await this.#kill(guest, found);
    }
    removeStateFile(this.#statePath(guest));
  }

  close(): void {
    clearInterval(this.#watch);
  }

  /** Undefined while there is none; what can never become one is killed on the way. */
  async #findFresh(
    guest: string,
    pods: PodSelector,
    as: GuestShape,
    silentSinceMs: Map<number, number>,
  ): Promise<PodQemu | undefined> {
    for (const qemu of await this.#listQemus(guest, pods)) {
      if (qemu.shape !== as) {
        this.#options.log.info({ guest, pid: qemu.identity.pid, shape: qemu.shape, as }, "a QEMU has the wrong shape");
        await this.#kill(guest, qemu.identity);
        continue;
      }
      const runState = isStartingUp(qemu.identity) ? undefined : await this.#readRunState(qemu);
      if (runState === FRESH_STATE[as]) {
        return qemu;
      }
      if (runState !== undefined) {
        this.#options.log.warn({ guest, pid: qemu.identity.pid, runState }, "a QEMU is not fresh any more");
        await this.#kill(guest, qemu.identity);
      } else if (as === "standby" && isHung(qemu.identity, silentSinceMs)) {
        this.#options.log.warn({ guest, pid: qemu.identity.pid }, "a new standby's QEMU does not respond");
        await this.#kill(guest, qemu.identity);
      }
    }
    return undefined;
  }

  #give(
    guest: string,
    { pid, startTime }: ProcessIdentity,
    state: Pick<StateFile, "startedAs" | "disks"> & { readonly origin: QemuOrigin },
  ): LaunchedGuest {
    const identity = { pid, startTime };
    const { startedAs, disks, origin } = state;
    const qemuRoot = rootOf(identity);
    this.#prepareDirectory(identity);
    const known = this.#readState(guest);
    if (known?.pid !== pid || known.startTime !== startTime) {
      const file = { version: STATE_VERSION, bootId: this.#bootId, ...identity, startedAs, disks } satisfies StateFile;
      writeStateFile(this.#statePath(guest), file);
    }
    const sharedDirectory = SHARED_DIRECTORY_IN_POD;
    const found: FoundGuest = {
      ...identity,
      qmpPath: qmpPathOf(identity),
      qemuRoot,
      sharedDirectory,
      startedAs,
    };
    this.#known.set(guest, found);
    return { found, qemu: origin, disks };
  }

  /** Makes the directory for the sockets and pipes that QEMU's user shares with us. An old pod may have it already. */
  #prepareDirectory(identity: ProcessIdentity): void {
    makeDirectoryFor(rootOf(identity) + SHARED_DIRECTORY_IN_POD, readUser(identity.pid) ?? { uid: 0, gid: 0 });
  }

  async #readRunState({ identity }: PodQemu): Promise<string | undefined> {
    return readRunState(qmpPathOf(identity), MONITOR_TIMEOUT_MS);
  }

  async #kill(guest: string, identity: ProcessIdentity): Promise<void> {
    if (isAlive(identity)) {
      this.#options.log.info({ guest, pid: identity.pid }, "killing a QEMU; its pod ends with it");
      await killProcess(identity, this.#options.log);
    }
  }

  async #listQemus(guest: string, pods: PodSelector): Promise<readonly PodQemu[]> {
    const pids = await listPodQemus(pods, this.#options.findPod);
    return pids.flatMap((pid) => {
      const environment = readEnvironment(pid) ?? [];
      const identity = readIdentity(pid);
      const isMeant =
        environment.includes(`${qemuEnvironment.guest}=${guest}`) &&
        environment.includes(`${qemuEnvironment.node}=${this.#options.node}`) &&
        // A QEMU with this variable was started by a local launcher.
        !environment.some((entry) => entry.startsWith("TWINRUN_RUN_DIRECTORY="));
      return isMeant && identity !== undefined ? [{ identity, guest, shape: readShape(pid) }] : [];
    });
  }

  #lookAfterKnown(): void {
    for (const [guest, found] of this.#known) {
      if (!isAlive(found)) {
        this.#known.delete(guest);
        removeStateFile(this.#statePath(guest));
        this.onDied(guest, found.pid);
      }
    }
  }

  #readState(guest: string): StateFile | undefined {
    const state = readStateFile(this.#statePath(guest)) as Partial<StateFile> | undefined;
    // Only we write this file, and whole; what may differ is the version and the boot.
    return state?.version === STATE_VERSION && state.bootId === this.#bootId ? (state as StateFile) : undefined;
  }

  #statePath(guest: string): string {
    return join(this.#options.runDirectory, guest, "pod-qemu.json");
  }
}

const rootOf = ({ pid }: ProcessIdentity): string => `/proc/${pid}/root`;

const qmpPathOf = (identity: ProcessIdentity): string => nameInRoot(rootOf(identity), QMP_PATH_IN_POD);

/** No engine has had a QEMU that has no monitor yet, or that libvirt is still setting up. */
const mayHaveRun = (identity: ProcessIdentity): boolean =>
  isAlive(identity) && statPinned(qmpPathOf(identity)) !== undefined && !isStartingUp(identity);

/** Call when a QEMU has not responded. The time counts from when it was set up, which takes long with much memory. */
function isHung(identity: ProcessIdentity, silentSinceMs: Map<number, number>): boolean {
  const sinceMs = (mayHaveRun(identity) ? silentSinceMs.get(identity.pid) : undefined) ?? monotonicMs();
  silentSinceMs.set(identity.pid, sinceMs);
  return monotonicMs() - sinceMs >= HANG_MS;
}

function throwIfCancelled(guest: string, signal: AbortSignal): void {
  if (signal.aborted) {
    throw new LaunchFailure({ code: "StartCancelled" }, `nobody waits for a QEMU of ${guest} any more`);
  }
}

function readShape(pid: number): GuestShape {
  return (readProcText(`/proc/${pid}/cmdline`) ?? "").split("\0").includes("-incoming") ? "standby" : "primary";
}

/** Whether libvirt is still setting up a new QEMU, on a monitor of its own. Without libvirt nothing else does that. */
function isStartingUp(identity: ProcessIdentity): boolean {
  // The folders are not listed, because the pod can fill them with any number of files.
  const domain = readDomainName(identity.pid);
  return (
    domain !== undefined &&
    LIBVIRT_STATUS_DIRECTORIES.some((directory) =>
      LIBVIRT_STARTING.test(readStatus(`${rootOf(identity)}${directory}/${domain}.xml`)),
    )
  );
}

function readStatus(path: string): string {
  try {
    return readPinnedStart(path, LIBVIRT_STATE_BYTES).toString("utf8");
  } catch {
    return "";
  }
}
