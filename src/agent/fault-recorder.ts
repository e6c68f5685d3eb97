/**
 * Fault records of a node's guests. They survive an agent restart as faults.json in each guest's run directory. Only
 * the cluster retains them across a host reboot.
 */
import { join } from "node:path";
import { parseObservedFault } from "../api/fault.ts";
import {
  type ConfiguredLinks,
  type FaultEffect,
  type FaultEvent,
  type FaultRecord,
  dropFormerNodeFaults,
  listFormerLinks,
  listRepairs,
  stepFaults,
} from "../cluster/core/faults/fault-log.ts";
import type { EngineReport } from "../replication/core/assignment.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { tryWriteStateFile, readStateFile, removeStateFile } from "../platform/linux/state-file.ts";

export type FaultRecorderOptions = {
  readonly node: string;
  readonly runDirectory: string;
  /** Called when the guest's records have changed. */
  readonly onChanged: (guest: string, effects: readonly FaultEffect[]) => void;
  readonly log: Log;
};

const VERSION = 1;

export class FaultRecorder {
  readonly #options: FaultRecorderOptions;
  readonly #records = new Map<string, readonly FaultRecord[]>();

  constructor(options: FaultRecorderOptions) {
    this.#options = options;
  }

  /** Returns the guest's records, the most recently changed first. */
  read(guest: string): readonly FaultRecord[] {
    const known = this.#records.get(guest);
    if (known !== undefined) {
      return known;
    }
    const stored = readStateFile(this.#pathOf(guest)) as { version?: unknown; records?: unknown } | undefined;
    const records = stored?.version === VERSION && Array.isArray(stored.records) ? stored.records : [];
    const readable = records.map(parseObservedFault).filter((record) => record !== undefined);
    this.#records.set(guest, readable);
    return readable;
  }

  record(guest: string, event: FaultEvent): void {
    const { records, effects } = stepFaults(this.read(guest), event, Date.now());
    if (effects.length === 0) {
      return;
    }
    this.#write(guest, records);
    for (const { tag, record } of effects) {
      const { node, component, code, message, count } = record;
      const logMessage = tag === "backInService" ? `${component} of ${node} is in service again` : message;
      this.#options.log[tag === "outOfService" ? "warn" : "info"]({ guest, node, component, code, count }, logMessage);
    }
    this.#options.onChanged(guest, effects);
  }

  /** Drops the records of nodes that no longer host a side of the guest. */
  retainSides(guest: string, nodes: readonly string[]): void {
    const before = this.read(guest);
    const records = dropFormerNodeFaults(before, nodes);
    if (records.length < before.length) {
      this.#write(guest, records);
      this.#options.onChanged(guest, []);
    }
  }

  /** Ends the faults of uplinks and replication links that are no longer configured. */
  retainLinks(guest: string, configured: ConfiguredLinks): void {
    for (const event of listFormerLinks(this.read(guest), { node: this.#options.node, ...configured })) {
      this.record(guest, event);
    }
  }

  /** To be called with every report: it may show that something works again. */
  reported(guest: string, report: EngineReport): void {
    const { node } = this.#options;
    for (const event of listRepairs(this.read(guest), { node, report, nowMs: Date.now() })) {
      this.record(guest, event);
    }
  }

  #write(guest: string, records: readonly FaultRecord[]): void {
    this.#records.set(guest, records);
    tryWriteStateFile(this.#pathOf(guest), { version: VERSION, records }, this.#options.log);
  }

  /** Deletes the records of a guest that has left this node. */
  forget(guest: string): void {
    this.#records.delete(guest);
    removeStateFile(this.#pathOf(guest));
  }

  #pathOf(guest: string): string {
    return join(this.#options.runDirectory, guest, "faults.json");
  }
}
