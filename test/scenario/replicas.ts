/**
 * What simulated engines store about their replicas, and the decisions that they base on it. The rules for generations are the
 * real ones. Like a real engine, this sees of a volume's true content (volumes.ts) only whether it is blank.
 */
import type { ReplicaContent } from "../../src/api/replica-content.ts";
import type { Json } from "../../src/lib/json-merge.ts";
import {
  advanceAsOwner,
  advanceAsStandby,
  findPeerConflict,
  findRecordConflict,
  formatGeneration,
  type Generation,
  isRetiredBy,
  isSucceededBy,
  type PeerConflict,
} from "../../src/replication/core/generation.ts";
import type { PrimarySerial } from "../../src/replication/core/provenance.ts";
import type { QuorumRecord } from "../../src/replication/core/quorum-record.ts";
import { FIRMWARE_DISK, type Volume } from "./volumes.ts";

type ContentState = ReplicaContent["state"];

/** The record of one set of volumes. The node and each of the volumes have a copy. */
type Stored = {
  /** VM@NODE. */
  readonly replica: string;
  state: ContentState;
  time: string | undefined;
  generation: Generation | undefined;
  /** The identity of each disk's volume. */
  ids: ReadonlyMap<string, string>;
};

export type VolumeRecord = { readonly id: string; readonly stored: Stored };

export type EngineEnvironment = {
  readonly iso: () => string;
  /** Engines of release 0.2.0 know nothing of contents, and take an override as consent to overwrite the other replica. */
  readonly isEarlier: () => boolean;
  /** The generations of all sets of volumes that the VM has had on this node. */
  readonly listGenerations: () => readonly (Generation | undefined)[];
};

const createStored = (replica: string): Stored => ({
  replica,
  state: "Empty",
  time: undefined,
  generation: undefined,
  ids: new Map(),
});

const isBlank = ({ content }: Volume): boolean => content.write === undefined && content.mixedBy === undefined;

/** One VM's replica on one node. */
export class SimulatedReplica {
  /** The volumes of the QEMU that was attached last. */
  volumes: readonly Volume[] = [];
  /** A test lowers it for a server that is reverted to a snapshot. */
  sharedSerial = 100;
  /** A test sets it on both replicas, as a verification does that finds an unexplained difference. */
  isDisputed = false;
  /** The last one that this replica has received as a standby. */
  primarySerial: PrimarySerial | undefined;
  /** Whether the node has stored a record of this replica. */
  hasNodeRecord = false;
  readonly #node: string;
  readonly #environment: EngineEnvironment;
  #stored: Stored;
  /** The disks whose volumes were not those of the record when they were attached. */
  #lost: readonly string[] = [];
  /** Whether one of those belongs to another VM or replica, which protects it from a resync. */
  #hasForeign = false;
  /** Whether the node had used later volumes for the VM when these were attached. */
  #isSucceeded = false;
  /** Whether the volumes lack writes that the node has recorded, as after a restore from a backup. */
  #isBehindNode = false;
  #isChecked = false;
  #usedGeneration: Generation | undefined;
  #idsCount = 0;
  #record: QuorumRecord | null = null;
  #recordProblem: string | undefined;
  #peerConflict: { readonly code: PeerConflict; readonly message: string } | undefined;

  constructor(guest: string, node: string, environment: EngineEnvironment) {
    this.#node = node;
    this.#environment = environment;
    this.#stored = createStored(`${guest}@${node}`);
  }

  get generation(): Generation | undefined {
    return this.#stored.generation;
  }

  /** The generation in the node's record of these volumes, which is written only while they are in use. */
  get usedGeneration(): Generation | undefined {
    return this.#usedGeneration;
  }

  get #serial(): PrimarySerial {
    const lineage = [this.generation?.term, this.generation?.overrideTerm, this.#node].join("/");
    return { lineage, serial: this.sharedSerial };
  }

  get #state(): ContentState {
    return this.#lost.length > 0 || this.#isOutdated ? "Empty" : this.#stored.state;
  }

  get #isOutdated(): boolean {
    return (this.#isSucceeded || this.#isBehindNode) && !this.#isSelected;
  }

  get #isSelected(): boolean {
    const { owner, override } = this.#record ?? {};
    return owner === this.#node && (override?.term ?? 0) > (this.#usedGeneration?.overrideTerm ?? 0);
  }

  /** A new VM may boot from blank disks. */
  get mayBoot(): boolean {
    const { term = 0, epoch = 0, override } = this.#record ?? {};
    const hasHistory = term > 1 || epoch > 0 || override !== undefined || this.generation !== undefined;
    return this.#environment.isEarlier() || !this.#isChecked || this.#state === "Consistent" || !hasHistory;
  }

  get mayBeOverwritten(): boolean {
    return this.#environment.isEarlier() || !this.#hasForeign;
  }

  get mayBeForced(): boolean {
    return this.#environment.isEarlier() || !this.#isChecked || this.#state === "Consistent";
  }

  get isRetired(): boolean {
    const record = this.#environment.isEarlier() ? null : this.#record;
    return record !== null && record.owner !== this.#node && isRetiredBy(this.generation, record.override);
  }

  /** An engine sees the volumes of a pod only through its QEMU. The records on the volumes take precedence over the node's. */
  attach(volumes: readonly Volume[]): void {
    const { replica } = this.#stored;
    const belongsTo = ({ disk, record }: Volume, stored: Stored): boolean =>
      record?.stored.replica === replica && stored.ids.get(disk) === record.id;
    const carrier =
      volumes.find((volume) => belongsTo(volume, this.#stored)) ??
      volumes.find(
        (volume) => volume.isBlock !== true && volume.record !== undefined && belongsTo(volume, volume.record.stored),
      );
    const isKnown = carrier !== undefined && belongsTo(carrier, this.#stored);
    this.#isBehindNode = isKnown && (carrier.record?.stored.time ?? "") < (this.#stored.time ?? "");
    const carried = carrier?.isBlock === true ? this.#stored : carrier?.record?.stored;
    const emptied = { ...this.#stored, state: "Empty", time: undefined, generation: undefined } as const;
    this.#stored = carried ?? (this.#stored.ids.size > 0 ? emptied : this.#stored);
    const lost = volumes.filter((volume) => this.#stored.ids.has(volume.disk) && !belongsTo(volume, this.#stored));
    this.volumes = volumes;
    this.#isSucceeded = this.#environment.listGenerations().some((other) => isSucceededBy(this.#usedGeneration, other));
    this.#lost = lost.map(({ disk }) => disk);
    this.#hasForeign = lost.some(({ record }) => (record?.stored.replica ?? replica) !== replica);
    // Data without any record may be the VM's, for example after a restore from a backup.
    const isUnrecorded = this.#stored.state === "Empty" && this.#stored.ids.size === 0;
    this.#isChecked = !isUnrecorded || volumes.every(isBlank);
  }

  /** Returns false if the record is behind this replica. */
  acceptRecord(record: QuorumRecord | null): boolean {
    const { generation } = this;
    const conflict = findRecordConflict(generation, record, this.#node);
    this.#record = conflict === undefined ? record : null;
    this.#recordProblem =
      conflict &&
      generation &&
      `the quorum's record is behind the disks on ${this.#node} (${formatGeneration(generation)})`;
    return conflict === undefined;
  }

  /** Called while this replica owns the record. The first generation begins when the VM runs. */
  own(record: QuorumRecord, isRunning: boolean): void {
    if (this.#recordProblem === undefined && (isRunning || this.generation !== undefined)) {
      const generation = advanceAsOwner(this.generation, record);
      const isInSync = isRunning && record.peerState === "InSync";
      this.#stored.generation = isInSync ? { ...generation, syncedVersion: record.version } : generation;
    }
  }

  /** The VM begins to run on these volumes, or they have become a complete copy. */
  markConsistent(): void {
    this.#store("Consistent");
  }

  /** Called each second in which the volumes have the VM's current data. */
  markCurrent(): void {
    this.#stored.time = this.#environment.iso();
    this.#usedGeneration = this.generation;
  }

  /** The primary's hello. Returns why this replica refuses to be overwritten, which both then report. */
  greet(primary: SimulatedReplica): PeerConflict | undefined {
    const found =
      this.generation &&
      primary.generation &&
      findPeerConflict(this.generation, primary.generation, this.#record?.override);
    const code = found === "Retired" && this.#environment.isEarlier() ? undefined : found;
    const message =
      code === "Retired"
        ? `the volumes on ${this.#node} may have data that an override has discarded, so they are not overwritten`
        : `${this.#node} has data that ${primary.#node} may lack`;
    this.#peerConflict = code && { code, message };
    primary.#peerConflict = this.#peerConflict;
    return code;
  }

  /** A user lets the primary overwrite the volumes that the override of `term` has retired. */
  release(term: number | undefined): void {
    if (this.isRetired && this.#record !== null && this.#record.override?.term === term) {
      this.#stored.generation = advanceAsStandby(undefined, advanceAsOwner(undefined, this.#record), false);
    }
  }

  /** A second of a resync, as the standby. */
  follow(primary: SimulatedReplica, isComplete: boolean): void {
    this.#stored.generation = primary.generation && advanceAsStandby(this.generation, primary.generation, isComplete);
    this.primarySerial = isComplete ? primary.#serial : this.primarySerial;
    this.#store(isComplete ? "Consistent" : "Inconsistent");
  }

  #store(state: ContentState): void {
    const stored = this.#stored;
    const recorded = this.#environment.isEarlier() ? [] : this.volumes;
    for (const volume of recorded) {
      const isKnown = volume.record?.stored.replica === stored.replica && !this.#lost.includes(volume.disk);
      const id = (isKnown ? volume.record?.id : undefined) ?? `${volume.uid.slice(-4)}-${(this.#idsCount += 1)}`;
      volume.record = { id, stored };
    }
    stored.ids = new Map(recorded.map(({ disk, record }) => [disk, record?.id ?? ""]));
    stored.time = state === "Inconsistent" && stored.state === state ? stored.time : this.#environment.iso();
    stored.state = state;
    this.hasNodeRecord = true;
    [this.#lost, this.#hasForeign, this.#isSucceeded, this.#isChecked] = [[], false, false, true];
    this.#isBehindNode = false;
    this.#usedGeneration = this.generation;
  }

  /** The engine has ended, and with it what it knew only in memory. */
  restart(): void {
    [this.#recordProblem, this.#peerConflict, this.#record] = [undefined, undefined, null];
  }

  /** The term that an override has to exceed, if the quorum has lost it. */
  get lostTerm(): number | undefined {
    return this.#recordProblem === undefined ? undefined : this.generation?.term;
  }

  /** The fields of the side's report. */
  report(
    side: { isCleanStop?: boolean; isChecked?: boolean; isCheckedStandby?: boolean },
    hasAllCommits: boolean,
  ): Json {
    const isKnown = this.#isChecked && !this.#environment.isEarlier();
    const proof = side.isCleanStop === true ? { isCleanStop: true } : hasAllCommits ? { hasAllCommits } : {};
    const mark = side.isChecked === true ? { isChecked: true } : this.#state === "Consistent" ? proof : {};
    const conflict =
      (this.#peerConflict?.code === "Retired" ? undefined : this.#peerConflict?.message) ?? this.#recordProblem;
    return {
      ...(isKnown
        ? {
            content: {
              ...this.#encodeContent(),
              ...mark,
              ...(side.isCheckedStandby === true ? { isChecked: true } : {}),
            },
          }
        : {}),
      ...(this.isRetired ? { isRetired: true } : {}),
      ...(conflict === undefined || this.#environment.isEarlier() ? {} : { conflict }),
    };
  }

  #encodeContent(): ReplicaContent {
    const { time, generation, ids, state: stored } = this.#stored;
    const volumes = this.volumes.map(({ disk }) => {
      const id = this.#lost.includes(disk) ? undefined : ids.get(disk);
      return {
        name: disk === FIRMWARE_DISK ? "firmware.tpm" : disk,
        id,
        state: id === undefined || this.#isOutdated ? "Empty" : stored,
      } as const;
    });
    const state = this.#state;
    const messages = {
      Empty: `the volume of ${this.#lost[0] ?? "each disk"} does not have the VM's data`,
      Inconsistent: "a resync has not ended",
      Consistent: undefined,
    };
    const isUnprotected = generation?.isOwner === true && generation.syncedVersion < generation.recordVersion;
    const received = generation?.isOwner === false ? this.primarySerial : undefined;
    const serial = isUnprotected ? this.#serial : received;
    return {
      state,
      time: state === stored ? time : undefined,
      message: messages[state],
      generation,
      serial,
      isDisputed: this.isDisputed || undefined,
      volumes,
    };
  }

  /** These replace the usual conditions of the same type. */
  listConditions(): readonly Json[] {
    const reason = this.#peerConflict?.code === "Retired" ? "VolumesRetired" : "GenerationConflict";
    return [
      { type: "InSync", status: "False", reason, message: this.#peerConflict?.message },
      { type: "QuorumReachable", status: "False", reason: "RecordLost", message: this.#recordProblem },
    ].filter(({ message }) => message !== undefined);
  }
}
