/**
 * Hardware monitor: polls the node's hardware and maintains its fault state (core/hardware-state.ts).
 *
 * A read of /sys may never return and cannot be cancelled: it occupies one of Node's four threads for file I/O and DNS.
 * So a hung source is not read again until it responds, and nothing is read while two hang.
 */
import { mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import type { HardwareFault } from "../../api/hardware-fault.ts";
import { formatHardwareFault } from "../../cluster/core/faults/hardware-faults.ts";
import { replaceFile } from "../../platform/linux/atomic-file.ts";
import {
  type HardwareState,
  isFailingDisk,
  isUnreadPart,
  listPartFaults,
  stepHardware,
} from "./core/hardware-state.ts";
import { HARDWARE_SOURCES, type HardwareSource, type PartReading } from "./core/part-readings.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { firstWithin } from "../../platform/telemetry/sleep.ts";
import { readStateFile } from "../../platform/linux/state-file.ts";
import { readMemoryModules, readPorts, readPowerSupplies, readSensors } from "./board-parts.ts";
import { SmartPoller } from "./smart-poller.ts";
import { type HardwareStats, formatHardwareMetrics } from "./hardware-metrics.ts";
import { parseHardwareState } from "./hardware-state-file.ts";
import { runSmartctl, type RunSmartctl } from "./smartctl.ts";
import { hasDataOutsideRaid, isCoveredByRaid, listLocalDisks, readArrays } from "./storage-parts.ts";
import { readEach, readSysText } from "./sys-files.ts";

export type HardwareMonitorOptions = {
  readonly node: string;
  /** File that persists counts and faults across agent restarts. */
  readonly statePath: string;
  readonly ignored: readonly string[];
  /** Called when the faults change. */
  readonly onChanged: () => void;
  readonly log: Log;
  readonly sysRoot?: string;
  readonly smartctl?: RunSmartctl;
  /** Timeout for reading one source. */
  readonly timeoutMs?: number;
};

const POLL_INTERVAL_MS = 30_000;
const TIMEOUT_MS = 10_000;
const HANGING_MAX = 2;

export class HardwareMonitor {
  readonly #options: HardwareMonitorOptions;
  readonly #smartPoller: SmartPoller;
  readonly #inFlight = new Set<string>();
  #state: HardwareState;
  #savedText: string;
  #faults: readonly HardwareFault[];
  #readings: Partial<Record<HardwareSource, readonly PartReading[]>> = {};
  /** The last readings of the arrays, so that a disk still counts as a member while md does not respond. */
  #arrays: readonly PartReading[] = [];
  #bootId: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: HardwareMonitorOptions) {
    this.#options = options;
    this.#smartPoller = new SmartPoller(options.smartctl ?? runSmartctl);
    this.#state = parseHardwareState(readStateFile(options.statePath));
    this.#savedText = JSON.stringify(this.#state);
    this.#faults = listPartFaults(this.#state, options.node, options.ignored);
  }

  /** The most severe first. */
  get faults(): readonly HardwareFault[] {
    return this.#faults;
  }

  start(): void {
    void this.poll(Date.now())
      .catch((error: unknown) => {
        this.#options.log.error({ error }, "cannot evaluate the hardware");
      })
      .then(() => {
        if (!this.#isClosed) {
          this.#timer = setTimeout(this.start.bind(this), POLL_INTERVAL_MS);
        }
      });
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  /** Reads every source once. `nowMs` is wall clock time, because the counts persist across reboots. */
  async poll(nowMs: number): Promise<void> {
    const bootId = (this.#bootId ??= (await readSysText("/proc/sys/kernel/random/boot_id")) ?? "");
    const readings: Partial<Record<HardwareSource, readonly PartReading[]>> = {};
    for (const source of HARDWARE_SOURCES) {
      const read = await this.#attempt(source, () => this.#read(source, nowMs));
      if (read !== undefined) {
        readings[source] = read;
      }
    }
    this.#readings = readings;
    this.#state = stepHardware(this.#state, readings, { bootId, nowMs });
    this.#publishFaults();
    await this.#attempt("state", () => this.#save());
  }

  readStatus(): Pick<HardwareStats, "sources" | "faults"> {
    const sources = HARDWARE_SOURCES.map((source) => {
      const read = this.#readings[source];
      const known = read?.length ?? this.#state.filter((part) => part.source === source).length;
      const measured = read?.filter((reading) => !isUnreadPart(reading)).length ?? 0;
      return [source, { measured, notMeasured: known - measured }] as const;
    });
    return { sources: Object.fromEntries(sources), faults: this.#faults };
  }

  formatMetrics(): string {
    const readings = Object.values(this.#readings).flat();
    return formatHardwareMetrics({ ...this.readStatus(), state: this.#state, readings });
  }

  async #attempt<Result>(name: string, work: () => Promise<Result>): Promise<Result | undefined> {
    if (this.#isClosed || this.#inFlight.has(name) || this.#inFlight.size >= HANGING_MAX) {
      return undefined;
    }
    const { timeoutMs = TIMEOUT_MS, log } = this.#options;
    this.#inFlight.add(name);
    const result = await firstWithin(timeoutMs, [work().finally(() => this.#inFlight.delete(name))]);
    if (this.#inFlight.has(name)) {
      log.warn({ source: name }, "a driver does not respond; its hardware is not measured until it does");
    }
    return result;
  }

  async #read(source: HardwareSource, nowMs: number): Promise<readonly PartReading[]> {
    const { sysRoot = "/sys" } = this.#options;
    switch (source) {
      case "memory":
        return readMemoryModules(sysRoot);
      case "raid":
        return this.#readArrays(sysRoot);
      case "disks":
        return this.#readDisks(sysRoot, nowMs);
      case "ports":
        return readPorts(sysRoot);
      case "sensors":
        return readSensors(sysRoot);
      case "power":
        return readPowerSupplies(sysRoot);
    }
  }

  async #readArrays(sysRoot: string): Promise<readonly PartReading[]> {
    const read = await readArrays(sysRoot);
    this.#arrays = read.map((array) =>
      array.kind === "unread" ? (this.#arrays.find(({ id }) => id === array.id) ?? array) : array,
    );
    return read;
  }

  /** The results of this SMART poll are evaluated with the next reading. */
  async #readDisks(sysRoot: string, nowMs: number): Promise<readonly PartReading[]> {
    const disks = await listLocalDisks(sysRoot);
    void this.#smartPoller.poll(
      disks.filter(({ isLogical, offlineState }) => !isLogical && offlineState === undefined),
      nowMs,
    );
    const healths = new Map(disks.map((disk) => [disk.id, this.#smartPoller.read(disk)]));
    const failing = disks.filter(({ id }) => isFailingDisk(this.#state, id)).map(({ name }) => name);
    return readEach(disks, async (disk): Promise<readonly PartReading[]> => {
      const { id, part, name, offlineState } = disk;
      if (offlineState !== undefined) {
        return [{ kind: "offlineDisk", id, part, state: offlineState }];
      }
      const isCovered =
        isCoveredByRaid(name, this.#arrays, failing) && !(await hasDataOutsideRaid(sysRoot, name, this.#arrays));
      return [{ kind: "disk", id, part, health: healths.get(id), isCovered }];
    });
  }

  #publishFaults(): void {
    const { node, ignored, onChanged, log } = this.#options;
    const before = this.#faults;
    this.#faults = listPartFaults(this.#state, node, ignored);
    const added = this.#faults.filter(
      ({ part, code }) => !before.some((old) => old.part === part && old.code === code),
    );
    const ended = before.filter(({ part }) => !this.#faults.some((fault) => fault.part === part));
    for (const fault of added) {
      log.warn({ part: fault.part, code: fault.code }, formatHardwareFault(fault));
    }
    for (const { part } of ended) {
      log.info({ part }, "the part is healthy again, or was removed");
    }
    if (added.length + ended.length > 0) {
      onChanged();
    }
  }

  /** Written asynchronously, unlike other state: this file changes just when the disk below it may be failing. */
  async #save(): Promise<void> {
    const { statePath, log } = this.#options;
    const text = JSON.stringify(this.#state);
    if (text === this.#savedText) {
      return;
    }
    this.#savedText = text;
    try {
      await mkdir(dirname(statePath), { recursive: true, mode: 0o700 });
      await replaceFile(statePath, text);
    } catch (error) {
      log.warn({ error, path: statePath }, "cannot save the hardware state");
    }
  }
}
