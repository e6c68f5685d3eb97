/**
 * The agents and engines of a simulated cluster, and the quorum's records they work by. The simulation decides when things happen.
 * The real rules decide on a change of the record, a cold start, and what an agent reports.
 */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { type OverrideRequest, parseOverrideRequest, requestAnnotations } from "../../src/api/requests.ts";
import type { ClusterObject, ObjectName, Vmi } from "../../src/cluster/core/objects/cluster-objects.ts";
import type { HardwareFault } from "../../src/api/hardware-fault.ts";
import { type FaultRecord, stepFaults } from "../../src/cluster/core/faults/fault-log.ts";
import { type PeerWatch, stepPeers } from "../../src/agent/core/peer-watch.ts";
import { SWITCHOVER_CAUSE } from "../../src/cluster/core/faults/takeover-tracker.ts";
import { isSameJson, type Json, readObject, readPath, readText } from "../../src/lib/json-merge.ts";
import type { Fault } from "../../src/replication/core/faults.ts";
import { encodeCourierStatus } from "../../src/recovery/core/node/courier-status.ts";
import {
  decideQuorumRequest,
  mayChangeRecord,
  type Override,
  type QuorumChange,
  type QuorumName,
  type QuorumRecord,
} from "../../src/replication/core/quorum-record.ts";
import { planSideStatus, type SideStatus } from "../../src/agent/core/side-status.ts";
import {
  claimAfterBlackout,
  claimColdStart,
  defersColdStart,
  hasAllCommits,
} from "../../src/replication/core/cold-start.ts";
import type { Declaration } from "../../src/replication/core/replica-record.ts";
import { startSide } from "../../src/replication/core/side.ts";
import type { Side as EngineSide } from "../../src/replication/core/side-state.ts";
import { Draft } from "../../src/replication/core/step.ts";
import { planTiming } from "../../src/replication/core/timing.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { isAssigned, nameOf, readNotes, type SimulatedCluster } from "./cluster.ts";
import { SimulatedCdDrives } from "./cd-drives.ts";
import { SimulatedMachines } from "./machines.ts";
import { SimulatedMigrators } from "./migrators.ts";
import { SimulatedVault } from "./vault.ts";
import { type PlannedGuest, planPair } from "../../src/agent/core/pair-assignment.ts";
import { isRequestOutdated } from "../../src/agent/core/role-request.ts";
import { omitUndefined } from "../../src/lib/omit-undefined.ts";
import { present } from "../../src/lib/assert.ts";
import { isConfirmationDue } from "../../src/cluster/core/objects/switchover-preconditions.ts";
import { isPairPending } from "../../src/cluster/core/objects/guest-notes.ts";
import type { EngineReport, PowerRequest } from "../../src/replication/core/assignment.ts";
import { SimulatedSnapshots } from "./snapshots.ts";
import { SimulatedRenewals } from "./renewals.ts";
import { type EngineEnvironment, SimulatedReplica } from "./replicas.ts";
import type { Volume } from "./volumes.ts";
import { listRetiredRequests } from "../../src/agent/core/retired-requests.ts";
import { isColdState } from "../../src/cluster/core/guest/pair-view.ts";

type Record = {
  readonly guest: string;
  lastRequestId: string;
  version: number;
  term: number;
  owner: string;
  peer: string;
  isInSync: boolean;
  wasInSync?: boolean;
  syncSeconds: number;
  /** The mode of the current session with the standby. */
  mode: GuestPair["spec"]["mode"];
  /** A session has this setting from its start. */
  isDurable?: boolean;
  /** Time spent copying memory after a change to FaultTolerant. */
  raisedSeconds: number;
  /** Time spent copying memory for a switchover. */
  movingSeconds: number;
  /** The term of a clean stop after which no replica has asked for the VM. The real record is still in sync then. */
  stoppedTerm?: number | undefined;
  seat?: QuorumName;
  override?: OverrideRequest & Pick<Override, "term" | "basis">;
};
type Side = {
  role: string;
  state: string;
  hasGuest: boolean;
  ended: boolean;
  /** The VMI in which the VM was started last. */
  startedIn?: Pick<ClusterObject, "metadata"> | undefined;
  /** The uid of the VMI in which a standby has a complete state. */
  holds?: string | undefined;
  /** The volumes hold the end of a clean stop in this term. */
  stoppedTerm?: number | undefined;
  /** The volumes were declared in sync with durable commits. */
  durableSince?: Declaration | undefined;
  /** For how long the timer `bootGrace` has run. */
  graceSeconds?: number;
  /** An engine has reported, and has yet to send its last report. */
  hasEngine?: boolean;
  /** The entry that this agent has written last. A new agent reads it from the pair. */
  written?: SideStatus | undefined;
  /** The last engine has checked the volumes instead of booting. */
  isChecked?: boolean;
  /** The same as a standby, which retains its clean stop. */
  isCheckedStandby?: boolean;
  /** A new engine reports before it has read the record of its volumes. */
  isLoading?: boolean;
  /** The power state that the agent has applied. */
  power?: PowerRequest | undefined;
  wanted: string | undefined;
  takeover: Json | undefined;
  report: string;
  watch: PeerWatch;
  faults: readonly FaultRecord[];
  /** The last written status; a change of age alone is not reported. */
  courier: CourierStatus | undefined;
};
type CourierStatus = ReturnType<typeof encodeCourierStatus>;

export type Traffic = {
  readonly mibPerSecond: number;
  readonly nodePeakMiBPerSecond: number;
  readonly isLate: boolean;
};

const SYNC_SECONDS = 3;
const BOOT_GRACE_SECONDS = planTiming().bootGraceMs / 1_000;
/** The heartbeat timeout. */
const SILENT_SECONDS = 3;
/** States of a primary in which no client sees a write. */
const HELD_STATES = ["arbitrating", "diverged"];

const IDLE_VIEW = {
  wantedShape: null,
  trouble: null,
  disks: [],
  links: [],
  faults: [],
  takeovers: { count: 0, last: undefined },
};
/** The other fields of a side's status are statistics, or come from other simulations. */
const PLANNED_FIELDS = [
  "role",
  "state",
  "term",
  "epoch",
  "primaryNode",
  "override",
  "content",
  "isRetired",
  "conflict",
  "conditions",
];

export class SimulatedAgents {
  hardwareFaults: readonly HardwareFault[] = [];
  readonly #cluster: SimulatedCluster;
  readonly #records = new Map<string, Record>();
  readonly #sides = new Map<string, Side>();
  readonly #replicas = new Map<string, SimulatedReplica>();
  /** The replica of each node that had a QEMU last. */
  readonly #attached = new Map<string, SimulatedReplica>();
  /** The same for each VM. */
  readonly #lastOfGuest = new Map<string, SimulatedReplica>();
  readonly #offSeconds = new Map<string, number>();
  /** Owners that refuse to hand over, with their messages. */
  readonly refusals = new Map<string, string>();
  /** Duration of the memory copy before a switchover. */
  moveSeconds = 0;
  /** Replication traffic, by ProtectedVM. */
  readonly traffic = new Map<string, Traffic>();
  /** Nodes whose agent is being replaced. */
  readonly #stopped = new Set<string>();
  /** Quorums that a node cannot reach, as `NODE preferred|alternate`. */
  readonly unreachableQuorums = new Set<string>();
  hasQuorum = true;
  stopsCleanly = true;
  /** See EngineEnvironment. */
  engines: "earlier" | "current" = "current";
  /** Nodes whose reports do not reach the API server. */
  readonly mute = new Set<string>();
  /** The GuestPairs that a node's agent has last received, while its watch gets no events. */
  readonly staleWatches = new Map<string, readonly GuestPair[]>();
  readonly snapshots: SimulatedSnapshots;
  readonly machines = new SimulatedMachines();
  readonly cdDrives = new SimulatedCdDrives();
  readonly vault = new SimulatedVault();
  readonly migrators: SimulatedMigrators;
  readonly renewals: SimulatedRenewals;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
    this.snapshots = new SimulatedSnapshots(cluster.volumes, (node) => this.#attached.get(node)?.volumes ?? []);
    cluster.onRecordDeleted = (guest): void => void this.#records.delete(guest);
    this.migrators = new SimulatedMigrators(cluster);
    this.renewals = new SimulatedRenewals(cluster);
  }

  run(): void {
    for (const node of this.#cluster.listKind("Node").map(({ metadata }) => metadata.name)) {
      this.#offSeconds.set(node, this.#cluster.isOff(node) ? (this.#offSeconds.get(node) ?? 0) + 1 : 0);
    }
    for (const pair of this.#cluster.listPairs().filter((each) => !isPairPending(readNotes(each)))) {
      this.#migrate(pair);
      this.#moveRecord(pair);
      this.#override(pair);
      for (const { node } of pair.spec.sides) {
        this.#completeShutdown(pair, node);
        this.#markCleanStop(pair, node);
        this.#wake(this.#readWatched(pair, node), node);
      }
      for (const { node } of pair.spec.sides) {
        this.#runSide(this.#readWatched(pair, node), node);
      }
      this.#reportRetired(pair);
    }
    this.#runGuests();
  }

  #readWatched = (pair: GuestPair, node: string): GuestPair =>
    this.staleWatches.get(node)?.find(({ spec }) => spec.guest === pair.spec.guest) ?? pair;

  /** See agent/retired-reporter.ts. A node stores the generation of only its last replica of a VM. */
  #reportRetired(pair: GuestPair): void {
    const [notes, before] = [readNotes(pair), pair.status?.retired ?? []];
    const nodes = new Set([...(notes?.retired ?? []), ...before].map(({ node }) => node));
    const retired = [...nodes].flatMap((node) => {
      const written = before.filter((report) => report.node === node);
      if (this.#cluster.isOff(node) || this.#stopped.has(node) || this.mute.has(node) || this.engines === "earlier") {
        return written;
      }
      const reports = listRetiredRequests(notes, node).flatMap(({ namespace, replica, vmi }) => {
        const stored = this.#replicas.get(encodeReplicaKey(pair.spec.guest, node, { namespace, name: replica }));
        return stored?.generation !== undefined && stored === this.#lastOfGuest.get(`${pair.spec.guest} ${node}`)
          ? [{ node, replica, vmi, generation: stored.generation, serial: stored.primarySerial }]
          : written.filter((report) => report.replica === replica && report.vmi === vmi);
      });
      return reports.slice(-1);
    });
    const object = this.#cluster.get("GuestPair", pair.metadata);
    if (object !== undefined && !isSameJson(retired, before)) {
      object.status = { ...object.status, retired };
    }
  }

  /** The quorum's record of a VM. */
  recordOf(guest: string): Readonly<Record> | undefined {
    return this.#records.get(guest);
  }

  /** A node stores what it knows of a replica under the name of its VMI. */
  replicaOf(guest: string, node: string): SimulatedReplica {
    const pair = this.#cluster.listPairs().find(({ spec }) => spec.guest === guest);
    const key = encodeReplicaKey(guest, node, pair && this.#nameVmi(pair, node));
    const environment: EngineEnvironment = {
      iso: () => this.#cluster.iso(),
      isEarlier: () => this.engines === "earlier",
      listGenerations: () =>
        [...this.#replicas].flatMap(([other, each]) =>
          other.startsWith(`${guest} ${node} `) ? [each.usedGeneration] : [],
        ),
    };
    const replica = this.#replicas.get(key) ?? new SimulatedReplica(guest, node, environment);
    this.#replicas.set(key, replica);
    return replica;
  }

  get isQuorumUp(): boolean {
    return this.hasQuorum && this.#cluster.servers.hasMajority;
  }

  /** A new server has the node's name, and none of what the old one stored. */
  reinstall(node: string): void {
    for (const stored of [this.#sides, this.#replicas, this.#lastOfGuest]) {
      [...stored.keys()].filter((key) => key.split(" ")[1] === node).forEach((key) => stored.delete(key));
    }
    [this.#attached, this.#stopped, this.mute].forEach((each) => each.delete(node));
  }

  isStopped = (node: string): boolean => this.#stopped.has(node);

  /** True if the VM in this VMI is paused, or its output is held. */
  isHeld({ metadata: { annotations = {} }, status }: Pick<Vmi, "metadata" | "status">): boolean {
    const side = this.#sides.get(`${annotations[vmiAnnotations.guest] ?? ""} ${status?.nodeName ?? ""}`);
    return HELD_STATES.includes(side?.state ?? "");
  }

  /** Returns a function that restores the quorum's records as they are now. */
  backUpRecords(): () => void {
    const records = structuredClone(this.#records);
    return () => records.forEach((record, guest) => this.#records.set(guest, { ...record }));
  }

  /** Ends the QEMUs of a node's replicas, and returns their volumes. */
  unplugVolumes(node: string): readonly Volume[] {
    return this.#cluster.listPairs().flatMap((pair) => {
      this.#kill(pair, node);
      return pair.spec.sides.some((side) => side.node === node) ? this.replicaOf(pair.spec.guest, node).volumes : [];
    });
  }

  /** Each running VM writes to its disks, and to those of a standby that is in sync. */
  #runGuests(): void {
    const { volumes } = this.#cluster;
    for (const vmi of volumes.listRunning().filter((each) => !this.isHeld(each))) {
      const guest = vmi.metadata.annotations?.[vmiAnnotations.guest];
      const pair = this.#cluster.listPairs().find(({ spec }) => spec.guest === guest);
      const record = pair && this.#records.get(pair.spec.guest);
      const isMirrored = pair !== undefined && record?.isInSync === true && this.#holdsState(pair, record.peer);
      const standby = isMirrored ? this.replicaOf(pair.spec.guest, record.peer) : undefined;
      // A write that the standby does not acknowledge waits for the quorum.
      if (isMirrored || record?.isInSync !== true) {
        volumes.write(volumes.listOf(vmi), standby?.volumes);
        standby?.markCurrent();
        this.#findReplicaIn(vmi)?.markCurrent();
      }
    }
  }

  #findReplicaIn(vmi: ClusterObject): SimulatedReplica | undefined {
    const guest = vmi.metadata.annotations?.[vmiAnnotations.guest] ?? "";
    return this.#replicas.get(encodeReplicaKey(guest, readText(vmi, "status", "nodeName") ?? "", nameOf(vmi)));
  }

  /** Changes the quorum's record. The simulation requests nothing that the quorum refuses. */
  #request(record: Record, by: string, change: QuorumChange): void {
    const { guest, version: expectedVersion } = record;
    const requestId = `${by}:${expectedVersion}:${change.tag}`;
    const decision = decideQuorumRequest(encodeStoredRecord(record), { guest, by, requestId, expectedVersion, change });
    if (decision.tag === "refused") {
      throw new Error(`the quorum refuses ${change.tag} by ${by}: ${decision.reason}`);
    }
    const { version, term, owner, peer, peerState, epoch, lastRequestId } = decision.record;
    const state = { isInSync: peerState === "InSync", wasInSync: epoch > 0, syncSeconds: 0 };
    Object.assign(record, { version, term, owner, peer, lastRequestId }, state);
  }

  #dropStandby(record: Record | undefined): void {
    if (record?.isInSync === true) {
      this.#request(record, record.owner, { tag: "runAlone" });
    }
    Object.assign(record ?? {}, { syncSeconds: 0 });
  }

  /** False if the node does not reach the active quorum, or finds a record that is behind its replica. */
  #readsRecord({ spec: { guest } }: GuestPair, node: string): boolean {
    const record = this.#records.get(guest);
    return (
      this.#reaches(node, record?.seat ?? "preferred") &&
      this.replicaOf(guest, node).acceptRecord(record === undefined ? null : encodeQuorumRecord(record))
    );
  }

  #attach(pair: GuestPair, node: string): SimulatedReplica {
    const replica = this.replicaOf(pair.spec.guest, node);
    replica.attach(this.#cluster.volumes.listOf(this.#findVmi(pair, node)));
    this.#attached.set(node, replica);
    this.#lastOfGuest.set(`${pair.spec.guest} ${node}`, replica);
    return replica;
  }

  #migrate(pair: GuestPair): void {
    if (this.migrators.run(pair)) {
      const peer = pair.spec.roles.primary;
      const owner = pair.spec.sides.find(({ node }) => node !== peer)?.node ?? "";
      const record = encodeRecord(pair, { term: 2, owner, peer });
      const override = parseOverrideRequest(pair.metadata.annotations?.[requestAnnotations.forceOwner]);
      this.#records.set(
        pair.spec.guest,
        override === undefined ? record : { ...record, override: { ...override, term: 2 } },
      );
      const source = pair.spec.sides.find(({ node }) => node === peer)?.vmi;
      const { volumes } = this.#cluster;
      const sources = volumes.listOf(source && this.#cluster.get("VirtualMachineInstance", source));
      volumes.copy(sources, this.#attach(pair, owner).volumes, true);
      this.replicaOf(pair.spec.guest, peer).attach(sources);
      this.replicaOf(pair.spec.guest, peer).markConsistent();
      this.#start(pair, owner, "resume", "runs the guest that has migrated");
    }
  }

  /** Stops a node's agent. Its primaries switch over if they can; standby QEMUs keep running. */
  stop(node: string): void {
    this.#stopped.add(node);
    for (const pair of this.#cluster.listPairs().filter(({ spec }) => spec.sides.some((side) => side.node === node))) {
      const side = this.#sideOf(pair, node);
      const record = this.#records.get(pair.spec.guest);
      if (record?.owner === node && record.isInSync && this.#mayHandOver(pair, record)) {
        this.#cluster.log(node, `hands over to ${record.peer}`);
        this.#kill(pair, node);
        this.#swapRoles(pair, { record, next: record.peer, cause: undefined });
      }
      Object.assign(side, { role: "starting", state: "stopping", wanted: undefined });
      this.#report(pair, node, side);
    }
  }

  /** Kills a node's agent. Its successor replaces a QEMU that has not run, and begins a copy again. */
  crash(node: string): void {
    this.#stopped.add(node);
    this.snapshots.replicaOf(node).stepsCount = 0;
    for (const pair of this.#cluster.listPairs().filter((each) => isColdState(this.#sideOf(each, node).state))) {
      this.#kill(pair, node);
    }
  }

  start(node: string): void {
    this.#stopped.delete(node);
    // The new agent adopts a guest that could not be handed over.
    for (const pair of this.#cluster.listPairs().filter(({ spec }) => this.#records.get(spec.guest)?.owner === node)) {
      const side = this.#sideOf(pair, node);
      if (side.hasGuest && side.state === "stopping" && this.#findQemu(pair, node) !== undefined) {
        Object.assign(side, { role: "primary", state: "alone" });
      }
    }
  }

  /** True if the agent of `node` waits for a QEMU of another shape than this VMI has. */
  wantsOtherShape({ metadata: { annotations = {} } }: Pick<Vmi, "metadata">, node: string): boolean {
    const wanted = this.#sides.get(`${annotations[vmiAnnotations.guest] ?? ""} ${node}`)?.wanted;
    return wanted !== undefined && wanted !== annotations[vmiAnnotations.startedAs];
  }

  #reaches(node: string, seat: QuorumName): boolean {
    return this.isQuorumUp && !this.#cluster.isOff(node) && !this.unreachableQuorums.has(`${node} ${seat}`);
  }

  /** Any side that reaches both quorums moves the record. */
  #moveRecord({ spec }: GuestPair): void {
    const record = this.#records.get(spec.guest);
    const wanted = spec.quorum?.inForce;
    const seat = record?.seat ?? "preferred";
    if (record === undefined || wanted === undefined || wanted === seat) {
      return;
    }
    const mover = spec.sides.find(({ node }) => this.#reaches(node, seat) && this.#reaches(node, wanted));
    if (mover !== undefined) {
      record.seat = wanted;
      this.#cluster.log(mover.node, `moves the record to the ${wanted} quorum`);
    }
  }

  /** A standby that has nothing of the guest but the disks boots it from them. */
  #override(pair: GuestPair): void {
    const { metadata, spec } = pair;
    const override = parseOverrideRequest(metadata.annotations?.[requestAnnotations.forceOwner]);
    const known = this.#records.get(spec.guest);
    // While a guest migrates, its migrators carry the override out.
    if (
      override === undefined ||
      known?.override?.at === override.at ||
      (known === undefined && spec.liveProtection !== undefined)
    ) {
      return;
    }
    if (this.#mayForce(pair, override.node)) {
      this.#force(pair, override);
    }
  }

  /** Only the two nodes in the record may change it. */
  #mayForce(pair: GuestPair, node: string): boolean {
    const { spec } = pair;
    const known = this.#records.get(spec.guest);
    const seats = spec.quorum === undefined ? (["preferred"] as const) : (["preferred", "alternate"] as const);
    return (
      spec.sides.some((side) => side.node === node) &&
      !this.#stopped.has(node) &&
      !isRequestOutdated(assign(pair, node).request, known?.term ?? 0) &&
      mayChangeRecord(known && encodeQuorumRecord(known), node) &&
      (assign(pair, node).request.hasOtherVolumes === true || this.replicaOf(spec.guest, node).mayBeForced) &&
      seats.some((seat) => this.#reaches(node, seat))
    );
  }

  #force(pair: GuestPair, override: OverrideRequest): void {
    const [{ guest, sides }, { node }] = [pair.spec, override];
    const { latestTerm, hasOtherVolumes = false } = assign(pair, node).request;
    const replica = this.replicaOf(guest, node);
    const peer = sides.find((side) => side.node !== node)?.node ?? "";
    const record = this.#records.get(guest) ?? encodeRecord(pair, { term: Math.max(1, latestTerm), owner: node, peer });
    this.#records.set(guest, record);
    const basis = hasOtherVolumes || this.engines === "earlier" ? undefined : replica.generation;
    this.#request(record, node, { tag: "force", peer, term: latestTerm, override: { ...override, basis } });
    record.override = { ...override, term: record.term, basis };
    replica.restart();
    this.#cluster.log(node, `owns the guest, because ${override.who} said so`);
    const qemu = this.#findQemu(pair, node);
    if (!this.#sideOf(pair, node).hasGuest && qemu !== undefined && isAssigned(pair, node, qemu.vmi)) {
      this.#kill(pair, node);
    }
  }

  /** Simulates a shutdown by the guest OS. */
  end(node: string): void {
    for (const [key, side] of this.#sides) {
      if (key.endsWith(` ${node}`) && side.hasGuest) {
        side.ended = true;
      }
    }
    const { volumes } = this.#cluster;
    for (const vmi of volumes
      .listRunning()
      .filter(({ metadata }) => vmiAnnotations.startedAs in { ...metadata.annotations })) {
      if ((vmi as Vmi).status?.nodeName === node) {
        volumes.stop(vmi);
      }
    }
  }

  /** Makes the node's agent observe a fault or its repair. */
  fault(node: string, fault: Fault, tag: "faulted" | "repaired"): void {
    for (const pair of this.#cluster.listPairs().filter(({ spec }) => spec.sides.some((side) => side.node === node))) {
      const side = this.#sideOf(pair, node);
      side.faults = stepFaults(side.faults, { ...fault, tag, node }, this.#cluster.nowMs).records;
    }
  }

  #listHardware(node: string): Json {
    const hardwareFaults = this.hardwareFaults.filter((fault) => fault.node === node);
    return hardwareFaults.length === 0 ? {} : { hardwareFaults };
  }

  #wake(pair: GuestPair, node: string): void {
    const side = this.#sideOf(pair, node);
    if (this.#cluster.isOff(node) || this.#stopped.has(node)) {
      return;
    }
    const before = side.power?.cycle ?? 0;
    side.isLoading = false;
    side.power = assign(pair, node).assignment.power;
    const isRequested = pair.metadata.annotations?.[requestAnnotations.start] === "true";
    if ((isRequested || (side.power?.cycle ?? 0) !== before) && (side.ended || side.role === "ended")) {
      Object.assign(side, { ended: false, hasGuest: false, role: "starting", state: "starting", isLoading: true });
      Object.assign(side, { isChecked: false, isCheckedStandby: false });
      this.#dropStandby(this.#records.get(pair.spec.guest));
      this.#kill(pair, node);
      this.#cluster.log(node, "does not rest any more");
    }
  }

  #sideOf(pair: GuestPair, node: string): Side {
    const key = `${pair.spec.guest} ${node}`;
    const fresh: Side = {
      role: "starting",
      state: "starting",
      hasGuest: false,
      ended: false,
      wanted: undefined,
      takeover: undefined,
      report: "",
      watch: [],
      faults: [],
      courier: undefined,
    };
    const side = this.#sides.get(key) ?? fresh;
    this.#sides.set(key, side);
    return side;
  }

  #runSide(pair: GuestPair, node: string): void {
    const side = this.#sideOf(pair, node);
    if (this.#stopped.has(node)) {
      return;
    }
    if (this.#cluster.isOff(node)) {
      Object.assign(side, { role: "starting", state: "starting", hasGuest: false, ended: false, watch: [] });
      Object.assign(side, { graceSeconds: 0, hasEngine: false, written: undefined });
      this.replicaOf(pair.spec.guest, node).restart();
      return;
    }
    this.#watchPeer(pair, node, side);
    this.#watchPort(pair, node, side);
    const record = this.#records.get(pair.spec.guest);
    this.#killWrongShape(pair, node, side);
    this.#killWithdrawnStandby(pair, node, side);
    if (side.power?.state === "Off") {
      this.#powerOff(pair, node, side);
    } else if ((this.migrators.report(pair, node)?.phase ?? "Moved") !== "Moved") {
      const wanted = this.migrators.wantsTarget(pair, node) ? "standby" : undefined;
      Object.assign(side, { role: "starting", state: "migrating", wanted });
    } else if (this.#awaitsRecord(pair, node, side)) {
      Object.assign(side, { role: "starting", state: "starting", wanted: undefined });
    } else if (record === undefined) {
      this.#bootstrap(pair, node, side);
    } else if (record.owner === node) {
      this.#runPrimary(pair, { node, side, record });
    } else {
      this.#runStandby(pair, { node, side, record });
    }
    this.#report(pair, node, side);
  }

  /** The operator does not delete the VMI of a replica that reports itself as the primary. */
  #killWrongShape(pair: GuestPair, node: string, { wanted, role }: Side): void {
    if (role === "primary" && wanted === "primary" && this.#findQemu(pair, node)?.shape === "standby") {
      this.#kill(pair, node);
    }
  }

  /** See `#endWithdrawnStandby` in agent/guest-runner.ts. */
  #killWithdrawnStandby(pair: GuestPair, node: string, side: Side): void {
    if (
      side.role === "standby" &&
      side.state !== "asking" &&
      assign(pair, node).assignment.launcherPods?.length === 0
    ) {
      this.#kill(pair, node);
    }
  }

  /** A new engine does nothing until it has read the record. */
  #awaitsRecord(pair: GuestPair, node: string, side: Side): boolean {
    const hasQemu = this.#findQemu(pair, node) !== undefined;
    if (side.hasGuest && !side.ended && side.role !== "released" && !hasQemu) {
      Object.assign(side, { hasGuest: false, role: "starting", state: "starting" });
      this.#cluster.log(node, "lost its QEMU");
    }
    const hasRole = side.hasGuest || side.state === "booting" || (side.role === "standby" && hasQemu);
    return !this.#readsRecord(pair, node) && !hasRole && side.role !== "ended";
  }

  #powerOff(pair: GuestPair, node: string, side: Side): void {
    if (side.hasGuest && !side.ended) {
      this.#cluster.log(node, "powers the guest off");
    }
    Object.assign(side, { role: "ended", state: "ended", ended: true, hasGuest: false, wanted: undefined });
    this.#dropStandby(this.#records.get(pair.spec.guest));
    this.#kill(pair, node);
  }

  #completeShutdown(pair: GuestPair, node: string): void {
    const side = this.#sideOf(pair, node);
    const isGone = !this.#cluster.isOff(node) && this.#findQemu(pair, node) === undefined;
    if (side.power?.state === "ShuttingDown" && side.hasGuest && !side.ended && isGone) {
      side.ended = true;
      this.#cluster.log(node, "sees the guest shut down");
    }
  }

  /** A VM that is powered off by force leaves no mark here, because a real standby may stop before it has the last writes. */
  #markCleanStop(pair: GuestPair, node: string): void {
    const [side, record] = [this.#sideOf(pair, node), this.#records.get(pair.spec.guest)];
    const isClean = side.ended && side.state === "protected" && side.role === "primary" && this.engines === "current";
    if (isClean && this.stopsCleanly && record?.isInSync === true && this.#holdsState(pair, record.peer)) {
      record.stoppedTerm = record.term;
      side.stoppedTerm = record.term;
      Object.assign(this.#sideOf(pair, record.peer), { stoppedTerm: record.term, durableSince: undefined });
    }
  }

  /** The state of a real engine in this replica's situation. */
  #viewEngine(pair: GuestPair, node: string): EngineSide {
    const { guest, mode, sides } = pair.spec;
    const [record, replica] = [this.#records.get(guest), this.replicaOf(guest, node)];
    const peer = sides.find((each) => each.node !== node)?.node ?? "";
    const isLinked = this.#sideOf(pair, peer).hasGuest && this.#findQemu(pair, peer) !== undefined;
    const { term = 0, isInSync = false } = record ?? {};
    const session = {
      role: "standby",
      tag: "holding",
      session: "",
      link: "node",
      term,
      epoch: 0,
      expectsGuest: false,
    } as const;
    return {
      ...startSide({ guest, node, peer, createsRecord: false, mode, nonce: node }),
      ...(isLinked && isInSync && this.#holdsState(pair, node) && { state: session }),
      record: record === undefined ? null : encodeStoredRecord(record),
      recordConflict: replica.lostTerm === undefined ? undefined : "Outdated",
      generation: replica.generation,
      coldStart: assign(pair, node).assignment.coldStart,
      links: isLinked ? ["node"] : [],
    };
  }

  #claimColdStart(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    const { stoppedTerm, durableSince, graceSeconds = 0 } = side;
    const state = {
      tag: "waiting",
      ready: true,
      holds: null,
      ...omitUndefined({ stoppedTerm, durableSince }),
    } as const;
    const draft = new Draft(this.#viewEngine(pair, node));
    if (this.replicaOf(pair.spec.guest, node).mayBoot && this.#readsRecord(pair, node)) {
      claimColdStart(draft, state);
    }
    side.graceSeconds = draft.side.timers.includes("bootGrace") ? graceSeconds + 1 : 0;
    const isAfterBlackout = side.graceSeconds > BOOT_GRACE_SECONDS;
    const { ask } = (isAfterBlackout ? claimAfterBlackout(draft, state) : draft).side;
    if (ask !== null) {
      this.#request(record, node, ask.request.change);
      this.#cluster.log(node, isAfterBlackout ? "claims the guest after a blackout" : "claims the stopped guest");
    }
  }

  #hasAllCommits(pair: GuestPair, node: string): boolean {
    const { durableSince } = this.#sideOf(pair, node);
    const isResponding = this.#reaches(node, this.#records.get(pair.spec.guest)?.seat ?? "preferred");
    return durableSince !== undefined && hasAllCommits(this.#viewEngine(pair, node), durableSince, isResponding);
  }

  #reportPower(pair: GuestPair, node: string, { power, role }: Side): Json {
    const status = this.#findVmi(pair, node)?.status;
    const isPaused = role === "primary" && readText(status, "guest") === "paused";
    // Unlike a real agent, this one reports a failure in any role and state.
    const at = assign(pair, node).assignment.liveness && readText(status, "hungAt");
    return {
      power,
      guestState: isPaused ? "Paused" : undefined,
      resetsCount: readPath(status, "resetsCount"),
      livenessFailure: at === undefined ? undefined : { at, message: "no response" },
    };
  }

  #watchPeer(pair: GuestPair, node: string, side: Side): void {
    const peer = pair.spec.sides.find((each) => each.node !== node)?.node ?? "";
    const alive = (this.#offSeconds.get(peer) ?? 0) < SILENT_SECONDS;
    const seen = [{ peer, links: [{ name: "node", alive, wasClosed: false }] }];
    const { watch, events } = stepPeers(side.watch, seen, { node, nowMs: this.#cluster.nowMs });
    side.watch = watch;
    for (const { event } of events) {
      side.faults = stepFaults(side.faults, event, this.#cluster.nowMs).records;
    }
  }

  /** A pod's port is gone with its VMI, which may outlast its QEMU. */
  #watchPort(pair: GuestPair, node: string, side: Side): void {
    const name = this.#nameVmi(pair, node);
    const isLost = this.#cluster.hostNetworks.hasLostPort(name && this.#cluster.get("VirtualMachineInstance", name));
    const [component, code] = ["uplink/port:veth1", "UplinkDown"] as const;
    if (isLost !== side.faults.some((each) => each.component === component && each.state === "OutOfService")) {
      const message = `the VM's port veth1 on ${node} has left its bridge`;
      const event = { tag: isLost ? "faulted" : "repaired", node, component, code, message } as const;
      side.faults = stepFaults(side.faults, event, this.#cluster.nowMs).records;
    }
  }

  /** See agent/core/uplink-hand-over.ts. */
  #needsPeerPort(pair: GuestPair, node: string, peer: string): boolean {
    const { hasLostPort } = this.#cluster.hostNetworks;
    return hasLostPort(this.#findVmi(pair, node)) && !hasLostPort(this.#findVmi(pair, peer));
  }

  /** An engine retains the QEMU that runs its VM, whichever VMI the pair names; see agent/core/assignment-change.ts. */
  #nameVmi(pair: GuestPair, node: string): ObjectName | undefined {
    const { spec } = this.#readWatched(pair, node);
    const named = spec.sides.find((each) => each.node === node)?.vmi;
    const { hasGuest, startedIn } = this.#sides.get(`${spec.guest} ${node}`) ?? {};
    const vmi =
      hasGuest === true && startedIn ? this.#cluster.get("VirtualMachineInstance", startedIn.metadata) : undefined;
    const isRunning = vmi !== undefined && vmi.metadata.uid === startedIn?.metadata.uid && this.#cluster.hasQemu(vmi);
    return named && isRunning ? nameOf(vmi) : named;
  }

  #findQemu(pair: GuestPair, node: string): { readonly vmi: Vmi; readonly shape: string } | undefined {
    const name = this.#nameVmi(pair, node);
    const vmi = name === undefined ? undefined : (this.#cluster.get("VirtualMachineInstance", name) as Vmi | undefined);
    const shape = vmi?.metadata.annotations?.[vmiAnnotations.startedAs];
    if (vmi === undefined || shape === undefined || this.#cluster.isOff(node)) {
      return undefined;
    }
    return this.#cluster.hasQemu(vmi) ? { vmi, shape } : undefined;
  }

  #findVmi = (pair: GuestPair, node: string): Vmi | undefined => this.#findQemu(pair, node)?.vmi;

  #kill(pair: GuestPair, node: string): void {
    const qemu = this.#findQemu(pair, node);
    if (qemu !== undefined) {
      this.#cluster.setStatus("VirtualMachineInstance", nameOf(qemu.vmi), { qemu: "dead" });
    }
  }

  #isFresh(pair: GuestPair, node: string, shape: string): boolean {
    const qemu = this.#findQemu(pair, node);
    return qemu?.shape === shape && readText(qemu.vmi.status, "qemu") === "fresh" && isAssigned(pair, node, qemu.vmi);
  }

  /** The QEMU of a standby whose agent was replaced. */
  #hasWaited = (pair: GuestPair, node: string, { state }: Side): boolean =>
    state === "stopping" && this.#findQemu(pair, node)?.shape === "standby";

  #claimQemu(pair: GuestPair, node: string): void {
    const qemu = this.#findQemu(pair, node);
    if (qemu !== undefined) {
      this.#cluster.setStatus("VirtualMachineInstance", nameOf(qemu.vmi), { qemu: "taken" });
    }
  }

  #bootstrap(pair: GuestPair, node: string, side: Side): void {
    const isFirst = assign(pair, node).assignment.firstPrimary === node;
    const shape = isFirst ? "primary" : "standby";
    if (!this.#isFresh(pair, node, shape)) {
      Object.assign(side, { role: "starting", state: "starting", wanted: shape });
      return;
    }
    side.wanted = undefined;
    if (isFirst) {
      const peer = pair.spec.sides.find((each) => each.node !== node)?.node ?? "";
      this.#records.set(pair.spec.guest, encodeRecord(pair, { term: 1, owner: node, peer }));
      this.#start(pair, node, "boot");
    }
  }

  #start(pair: GuestPair, node: string, how: "boot" | "resume", message = "runs the guest"): void {
    const { guest } = pair.spec;
    Object.assign(this.#sideOf(pair, node), { role: "primary", state: "alone", hasGuest: true, wanted: undefined });
    this.#sideOf(pair, node).stoppedTerm = undefined;
    this.#claimQemu(pair, node);
    const [replica, record] = [this.#attach(pair, node), present(this.#records.get(guest), "a record")];
    replica.restart();
    replica.markConsistent();
    replica.own(encodeQuorumRecord(record), true);
    const vmi = this.#findVmi(pair, node);
    this.#sideOf(pair, node).startedIn = vmi;
    if (vmi !== undefined) {
      this.#cluster.volumes.start(vmi, how);
    }
    this.#cluster.log(node, message);
  }

  #runPrimary(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    if (side.role === "released" && pair.spec.intent !== "Release") {
      side.role = "primary"; // See `reconcileRelease` in agent/guest-runner.ts.
    }
    if (side.ended || side.role === "released") {
      side.role = side.ended ? "ended" : "released";
      return;
    }
    this.replicaOf(pair.spec.guest, node).own(encodeQuorumRecord(record), side.hasGuest);
    if (!side.hasGuest && defersColdStart(this.#viewEngine(pair, node))) {
      Object.assign(side, { wanted: undefined, role: "primary", state: "coldWaiting" });
      return;
    }
    if (side.hasGuest) {
      record.stoppedTerm = undefined;
      this.#protect(pair, { node, side, record });
    } else if (this.#mayTakeOver(pair, record)) {
      side.wanted = undefined; // The standby is quicker.
    } else {
      this.#prepareBoot(pair, { node, side, record });
    }
  }

  /** While the record is in sync, only a boot or a restore gives the standby up; see replication/core/primary.ts. */
  #prepareBoot(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    const isRestoring =
      this.snapshots.hasDiskTask(pair, node) && pair.spec.recovery?.snapshotTask?.action === "Restore";
    const hasPeer = pair.spec.sides.some((each) => each.node === record.peer);
    const isChecking = (record.isInSync || record.stoppedTerm === record.term) && hasPeer && !isRestoring;
    Object.assign(side, { wanted: undefined, role: "primary", state: isChecking ? "coldWaiting" : "booting" });
    if (!isChecking) {
      this.#claimBoot(record);
    }
    if (this.snapshots.isRefused(pair, node)) {
      return;
    }
    if (this.#isFresh(pair, node, "primary")) {
      this.#boot(pair, node, record);
    } else {
      side.wanted = "primary";
    }
  }

  #claimBoot(record: Record): void {
    record.stoppedTerm = undefined;
    this.#dropStandby(record);
  }

  /** A QEMU that must not boot stays paused before its first instruction. */
  #boot(pair: GuestPair, node: string, record: Record): void {
    const [replica, restoring] = [this.#attach(pair, node), this.snapshots.replicaOf(node)];
    const { restored } = restoring.record;
    this.#sideOf(pair, node).isChecked = assign(pair, node).assignment.coldStart === "Check";
    if (this.#sideOf(pair, node).isChecked === true) {
      return;
    }
    if (
      (replica.mayBoot || this.snapshots.hasDiskTask(pair, node)) &&
      !this.snapshots.withholds(pair, node, replica.mayBoot)
    ) {
      this.#claimBoot(record);
      this.#start(pair, node, "boot");
    } else if (restoring.record.restored !== restored && restoring.record.restored !== undefined) {
      replica.markConsistent();
    }
  }

  #isStandby = (pair: GuestPair, node: string): boolean =>
    this.#sideOf(pair, node).role === "standby" && this.#findQemu(pair, node) !== undefined;

  /** See `#openLinks` in replication/engine/engine.ts. */
  #isListening = (pair: GuestPair, node: string): boolean =>
    this.#isStandby(pair, node) && assign(this.#readWatched(pair, node), node).assignment.isHeld !== true;

  #holdsState = (pair: GuestPair, node: string): boolean =>
    this.#isStandby(pair, node) && this.#sideOf(pair, node).holds === this.#findVmi(pair, node)?.metadata.uid;

  #mayTakeOver = (pair: GuestPair, { isInSync, peer }: Record): boolean =>
    isInSync && this.#holdsState(pair, peer) && this.#readsRecord(pair, peer);

  #mayHandOver = (pair: GuestPair, { owner, peer }: Record): boolean =>
    this.#holdsState(pair, peer) && this.#readsRecord(pair, owner);

  #protect(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    const peer = pair.spec.sides.find((each) => each.node !== node)?.node ?? "";
    const hasQuorum = this.#readsRecord(pair, node);
    if (record.peer !== peer && hasQuorum) {
      this.replicaOf(pair.spec.guest, node).restart();
      this.#request(record, node, { tag: "replacePeer", peer });
    }
    if (hasQuorum) {
      this.#followMode(pair, node, record);
      this.#followDurability(pair, node, record);
    }
    const conflict = record.isInSync ? undefined : this.#greet(pair, node, peer);
    if (conflict !== undefined || side.state === "arbitrating" || !this.#canFollow(pair, node, record)) {
      this.#runAlone(pair, { node, side, record }, conflict === "Diverged");
    } else if (!record.isInSync) {
      this.#resync(pair, { node, side, record });
    }
    this.#releaseOrApplyRequests(pair, { node, peer, record }, side);
  }

  #releaseOrApplyRequests(
    pair: GuestPair,
    { node, peer, record }: { node: string; peer: string; record: Record },
    side: Side,
  ): void {
    if (pair.spec.intent === "Release" && mayRelease(side, record, this.#readsRecord(pair, node))) {
      side.role = "released";
      this.#cluster.log(node, "lets the guest go on without protection");
    } else if (record.isInSync && side.state !== "arbitrating") {
      this.#applyRequests(pair, { node, peer, record }, side);
    }
  }

  /** A peer answers as a standby, or while it has found the quorum's record outdated. */
  #greet(pair: GuestPair, node: string, peer: string): string | undefined {
    const replica = this.replicaOf(pair.spec.guest, peer);
    const listens = this.#isListening(pair, peer) || replica.lostTerm !== undefined;
    return listens ? replica.greet(this.replicaOf(pair.spec.guest, node)) : undefined;
  }

  #canFollow(pair: GuestPair, node: string, { peer, isInSync }: Record): boolean {
    const fits = this.machines.fits(this.#findVmi(pair, node), this.#findVmi(pair, peer));
    const isThere = isInSync ? this.#holdsState(pair, peer) : this.#isListening(pair, peer);
    return (
      isThere && fits && this.replicaOf(pair.spec.guest, peer).mayBeOverwritten && this.renewals.canFollow(pair, node)
    );
  }

  #runAlone(
    pair: GuestPair,
    { node, side, record }: { node: string; side: Side; record: Record },
    isDiverged: boolean,
  ): void {
    if (record.isInSync && !this.#readsRecord(pair, node)) {
      side.state = "arbitrating";
      return;
    }
    if (record.isInSync) {
      this.#cluster.log(node, "goes on alone");
    }
    this.#dropStandby(record);
    side.state = isDiverged ? "diverged" : "alone";
  }

  #resync(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    const { guest } = pair.spec;
    const [own, standby] = [this.replicaOf(guest, node), this.replicaOf(guest, record.peer)];
    record.syncSeconds += 1;
    if (record.syncSeconds > SYNC_SECONDS && this.#readsRecord(pair, node)) {
      this.#request(record, node, { tag: "declareInSync", epoch: 1 });
      own.own(encodeQuorumRecord(record), true);
    }
    const { isInSync } = record;
    side.state = isInSync ? "protected" : "syncing";
    this.#sideOf(pair, record.peer).holds = isInSync ? this.#findVmi(pair, record.peer)?.metadata.uid : undefined;
    const isDurable = isInSync && pair.spec.checkpoint.durableCommits === true;
    const durableSince = isDurable ? { term: record.term, version: record.version } : undefined;
    Object.assign(this.#sideOf(pair, record.peer), { stoppedTerm: undefined, durableSince });
    standby.follow(own, isInSync);
    this.#cluster.volumes.copy(own.volumes, standby.volumes, isInSync);
    this.snapshots.resync(pair, record.peer, isInSync);
  }

  /** See `hasOutdatedGuarantee` in replication/engine/session/replication.ts. */
  #followDurability({ spec }: GuestPair, node: string, record: Record): void {
    const isDurable = spec.checkpoint.durableCommits === true;
    if (record.isInSync && record.isDurable !== isDurable) {
      this.#cluster.log(node, `starts a new session for ${spec.guest}`);
      this.#dropStandby(record);
    }
    record.isDurable = isDurable;
  }

  /** A change to FaultTolerant copies memory in the background; a change to HighAvailability resyncs incrementally. */
  #followMode(pair: GuestPair, node: string, record: Record): void {
    if (!record.isInSync || record.mode === pair.spec.mode) {
      record.mode = pair.spec.mode;
      record.raisedSeconds = 0;
    } else if (pair.spec.mode === "HighAvailability") {
      this.#cluster.log(node, "gives the copy of the memory up");
      this.#dropStandby(record);
      record.mode = pair.spec.mode;
    } else {
      record.raisedSeconds += 1;
      if (record.raisedSeconds > SYNC_SECONDS) {
        this.#cluster.log(node, "has copied the guest's memory as well");
        record.mode = pair.spec.mode;
      }
    }
  }

  #applyRequests(
    pair: GuestPair,
    { node, peer, record }: { node: string; peer: string; record: Record },
    side: Side,
  ): void {
    const { roles } = pair.spec;
    const isPlanned = roles.term > record.term && roles.primary === peer;
    const isRequested =
      this.#acceptsRequest(pair, node) && [isPlanned, this.#needsPeerPort(pair, node, peer)].includes(true);
    const { request } = assign(pair, node);
    if (request.failoverFrom === node && !isRequestOutdated(request, record.term)) {
      this.#kill(pair, node);
    } else if ((isRequested || side.state === "handingOver") && record.movingSeconds < this.moveSeconds) {
      side.state = "handingOver";
      record.movingSeconds += 1;
    } else if ((isRequested || side.state === "handingOver") && this.#mayHandOver(pair, record)) {
      this.#switchOver(pair, { node, peer, record });
    }
  }

  #acceptsRequest = (pair: GuestPair, node: string): boolean =>
    !this.refusals.has(node) && !this.renewals.hasTried(pair, node);

  #switchOver(pair: GuestPair, { node, peer, record }: { node: string; peer: string; record: Record }): void {
    const target = this.#sideOf(pair, peer);
    if (this.renewals.switchovers === "abort") {
      this.#cluster.log(node, `continues, because ${peer} cannot load the state`);
      this.#dropStandby(record);
      record.movingSeconds = 0;
      this.#sideOf(pair, node).state = "alone";
      this.renewals.recordFailure(pair, node, "Aborted", record.term);
      this.#kill(pair, peer);
      return;
    }
    const { takeover } = target;
    this.#cluster.log(node, `hands over to ${peer}`);
    this.#kill(pair, node);
    this.#swapRoles(pair, { record, next: peer, cause: undefined });
    if (this.renewals.switchovers.startsWith("reboot")) {
      this.#cluster.log(peer, "cannot resume the guest");
      Object.assign(target, { hasGuest: false, state: "booting", takeover });
      this.renewals.recordFailure(pair, peer, "Rebooted", record.term);
      this.#kill(pair, peer);
    }
  }

  #reportRenewal(pair: GuestPair, node: string): Json {
    return this.renewals.report(pair, node, assign(pair, node).assignment.trialPods);
  }

  #swapRoles(
    pair: GuestPair,
    { record, next, cause }: { record: Record; next: string; cause: string | undefined },
  ): void {
    if (cause === undefined) {
      this.#request(record, record.owner, { tag: "handOver", epoch: 1 });
    } else {
      this.#request(record, next, { tag: "takeOver" });
    }
    record.movingSeconds = 0;
    const [old, side] = [this.#sideOf(pair, record.peer), this.#sideOf(pair, next)];
    Object.assign(old, { hasGuest: false, role: "fenced", state: "fenced" });
    const isBoot = cause !== undefined && record.mode === "HighAvailability";
    this.#start(pair, next, isBoot ? "boot" : "resume", isBoot ? "boots the guest from its disks" : undefined);
    side.takeover = {
      cause: cause ?? SWITCHOVER_CAUSE,
      at: this.#cluster.iso(),
      detectionMs: 600,
      durationMs: 300,
      term: record.term,
      epoch: this.#cluster.seconds * 25,
    };
  }

  #runStandby(pair: GuestPair, { node, side, record }: { node: string; side: Side; record: Record }): void {
    if (this.#sideOf(pair, record.owner).ended) {
      Object.assign(side, { role: "ended", wanted: undefined });
      return;
    }
    if (isColdState(side.state) && this.#readsRecord(pair, node)) {
      this.#kill(pair, node);
    }
    if (side.hasGuest && side.role === "primary") {
      this.#fence(pair, node, side);
      return;
    }
    const isOwnerGone = this.#findQemu(pair, record.owner) === undefined || !this.#sideOf(pair, record.owner).hasGuest;
    if (record.peer === node && isOwnerGone && this.#mayTakeOver(pair, record)) {
      this.#swapRoles(pair, { record, next: node, cause: `${record.owner} is silent` });
    } else if (side.role === "standby" && this.#findQemu(pair, node) !== undefined) {
      this.replicaOf(pair.spec.guest, node).release(assign(pair, node).request.releasedTerm);
      side.wanted = undefined;
      this.#markAsking(pair, { node, side, record }, isOwnerGone);
      this.#claimColdStart(pair, { node, side, record });
    } else if (this.#isFresh(pair, node, "standby") || this.#hasWaited(pair, node, side)) {
      this.#claimQemu(pair, node);
      this.#attach(pair, node);
      Object.assign(side, { role: "standby", state: "waiting", hasGuest: false, wanted: undefined });
      side.isCheckedStandby = assign(pair, node).assignment.coldStart === "Check";
    } else {
      this.#killUsedStandby(pair, node, side);
      Object.assign(side, { role: "starting", state: "starting", hasGuest: false, wanted: "standby" });
    }
  }

  /** Without the quorum, a standby whose primary is gone keeps asking for the VM. */
  #markAsking(
    pair: GuestPair,
    { node, side, record }: { node: string; side: Side; record: Record },
    isOwnerGone: boolean,
  ): void {
    const isAsking = isOwnerGone && record.peer === node && record.isInSync && this.#holdsState(pair, node);
    side.state = isAsking ? "asking" : side.state.replace("asking", "waiting");
  }

  /** An agent that waits for a QEMU kills those in its pods that are not fresh; see agent/launch/pod-launcher.ts. */
  #killUsedStandby(pair: GuestPair, node: string, { wanted }: Side): void {
    const { shape, vmi } = this.#findQemu(pair, node) ?? {};
    const isUsed = shape === "standby" && readText(vmi?.status, "qemu") === "taken";
    if (wanted === "standby" && isUsed && vmi !== undefined && isAssigned(pair, node, vmi)) {
      this.#kill(pair, node);
    }
  }

  /** A primary whose term an override has ended. */
  #fence(pair: GuestPair, node: string, side: Side): void {
    if (this.#readsRecord(pair, node)) {
      Object.assign(side, { hasGuest: false, role: "fenced", state: "fenced" });
      this.#kill(pair, node);
    }
  }

  #report(pair: GuestPair, node: string, side: Side): void {
    const record = this.#records.get(pair.spec.guest);
    const item: Json = {
      node,
      observedGeneration: pair.metadata.generation ?? 1,
      ...this.#planStatus(pair, node, side),
      ...(side.wanted === undefined ? {} : { wantedShape: side.wanted }),
      ...(this.refusals.has(node) ? { trouble: this.refusals.get(node) } : {}),
      ...this.#reportQuorums(pair, node, record),
      syncPercent: syncPercentOf(record),
      outputMode: outputModeOf(record),
      tracker: "userfaultfd",
      disks: pair.spec.disks.map((disk) => ({
        id: disk,
        ...(["primary", "standby"].includes(side.role) ? this.#cluster.storage.report(pair, disk, record) : {}),
        syncPercent: syncPercentOf(record),
        dirtyBytes: 0,
      })),
      links: [],
      clientNetwork: this.#cluster.hostNetworks.clientNetworks.get(node),
      traffic: this.#trafficOf(pair),
      takeoversCount: 0,
      ...(side.takeover === undefined ? {} : { lastTakeover: side.takeover }),
      faults: side.faults,
      snapshots: this.snapshots.report(pair, node, side.hasGuest && !side.ended),
      liveProtection: this.migrators.report(pair, node),
      cd: this.cdDrives.report(pair, {
        vmi: side.role === "primary" && side.hasGuest ? this.#findVmi(pair, node) : undefined,
        readRequests: () => pair.spec.sides.map((each) => assign(pair, each.node).assignment.cd),
        listPods: () => this.#cluster.listKind("Pod"),
      }),
      machine: this.machines.report(pair, this.#findVmi(pair, node), side.role),
      ...(this.engines === "current" ? { checksVolumes: true } : {}),
      ...this.#listHardware(node),
      ...this.#reportRenewal(pair, node),
      ...this.#reportPower(pair, node, side),
      ...this.#sendPoints(pair, node, { side, record }),
    };
    this.#writeReport(pair, { node, side }, item);
  }

  /** The fields of which a real agent repeats some while no engine reports. An engine that ends sends a last report before. */
  #planStatus(pair: GuestPair, node: string, side: Side): Json {
    const { hasEngine = false, role, power } = side;
    const now = this.#cluster.iso();
    const hasReplicaRecord = this.replicaOf(pair.spec.guest, node).hasNodeRecord;
    const view = { ...IDLE_VIEW, node, observedGeneration: pair.metadata.generation ?? 1, power, hasReplicaRecord };
    const before = side.written ?? pair.status?.sides?.find((each) => each.node === node);
    side.hasEngine = role !== "ended";
    const report = side.hasEngine || hasEngine ? this.#encodeEngineReport(pair, node, side) : null;
    const last = report === null ? before : planSideStatus({ ...view, supervision: "running", report }, before, now);
    const status = side.hasEngine ? last : planSideStatus({ ...view, supervision: "ended", report: null }, last, now);
    return Object.fromEntries(Object.entries({ ...status }).filter(([field]) => PLANNED_FIELDS.includes(field)));
  }

  #encodeEngineReport(pair: GuestPair, node: string, side: Side): EngineReport {
    const [record, replica] = [this.#records.get(pair.spec.guest), this.replicaOf(pair.spec.guest, node)];
    const marks = { ...side, isCleanStop: side.stoppedTerm !== undefined };
    const fields: Json = {
      role: side.role,
      state: side.state,
      term: replica.lostTerm ?? record?.term ?? 0,
      epoch: 0,
      primaryNode: record?.owner ?? "",
      override: record?.override,
      conditions: this.#listConditions(pair, node, record),
      ...(side.isLoading === true ? {} : replica.report(marks, this.#hasAllCommits(pair, node))),
    };
    return buildReport(fields);
  }

  #writeReport(pair: GuestPair, { node, side }: { node: string; side: Side }, item: Json): void {
    // The time of a current replica changes each second, and is written with the next heartbeat.
    const text = JSON.stringify({ ...item, content: { ...readObject(item, "content"), time: undefined } });
    const now = { ...item, reportedAt: this.#cluster.iso() } as SideStatus;
    const peer = pair.status?.sides?.find((each) => each.node !== node);
    if (!this.#isDue(node, text !== side.report || isConfirmationDue(now, side.written, peer))) {
      return;
    }
    side.report = text;
    const stored = this.#cluster.get("GuestPair", pair.metadata);
    if (stored !== undefined) {
      const others = ((stored.status?.["sides"] ?? []) as readonly Json[]).filter((each) => each["node"] !== node);
      side.written = now;
      stored.status = { ...stored.status, sides: [...others, side.written] };
    }
  }

  #isDue(node: string, hasChanged: boolean): boolean {
    return !this.mute.has(node) && (hasChanged || this.#cluster.seconds % 10 === 0);
  }

  /** The standby does it while it is in sync, else the side that runs the guest. */
  #sendPoints(pair: GuestPair, node: string, { side, record }: { side: Side; record: Record | undefined }): Json {
    const { recovery } = pair.spec;
    const sender = record?.isInSync === true ? record.peer : record?.owner;
    if (recovery === undefined) {
      return {};
    }
    if (sender !== node) {
      this.vault.removeCourier(recovery, node);
      side.courier = undefined;
      return {};
    }
    const report = this.vault.send(recovery, node, this.#cluster.nowMs);
    const { objectiveSeconds } = recovery;
    const status = encodeCourierStatus(report, { objectiveSeconds, isLogFull: false, previous: side.courier });
    const changeKey = (of: CourierStatus | undefined): string =>
      JSON.stringify([of?.fresh, of?.trouble, of?.state, of?.points.length === 0]);
    if (changeKey(status) !== changeKey(side.courier) || this.#cluster.seconds % 10 === 0) {
      side.courier = status;
    }
    return { courier: side.courier };
  }

  #trafficOf({ spec }: GuestPair): Traffic | undefined {
    return [...this.traffic].find(([name]) => spec.guest.startsWith(`${name}-`))?.[1];
  }

  #reportQuorums({ spec }: GuestPair, node: string, record: Record | undefined): Json {
    const quorums = (["preferred", "alternate"] as const).map((seat) => {
      return { seat, reachable: this.#reaches(node, seat), inForce: seat === (record?.seat ?? "preferred") };
    });
    return spec.quorum === undefined ? {} : { quorums };
  }

  #listConditions(pair: GuestPair, node: string, record: Record | undefined): readonly Json[] {
    const side = this.#sideOf(pair, node);
    const { role, state } = side;
    const traffic = this.#trafficOf(pair);
    const isPrimary = role === "primary" || role === "released";
    const isInSync =
      (isPrimary || role === "standby") &&
      record?.isInSync === true &&
      !["handingOver", "arbitrating", "coldWaiting"].includes(state);
    const reason = isInSync ? "Protected" : state === "syncing" ? "Synchronising" : "Unprotected";
    const inSync = { status: isInSync ? "True" : "False", reason, message: `this side is ${state}` };
    const reachesQuorum = (["preferred", "alternate"] as const).some((seat) => this.#reaches(node, seat));
    const healthy = (type: string, reason: string, isHealthy = true): Json => ({
      type,
      reason,
      message: "",
      status: isHealthy ? "True" : "False",
    });
    const conflicts = this.replicaOf(pair.spec.guest, node).listConditions();
    return [
      { type: "InSync", ...inSync },
      healthy("QuorumReachable", reachesQuorum ? "Reachable" : "Unreachable", reachesQuorum),
      healthy("LatencyWithinBound", "WithinBound", traffic?.isLate !== true),
      healthy("DisksHealthy", "Healthy"),
      healthy("LinksHealthy", "Healthy"),
    ].map((condition) => ({
      ...condition,
      ...conflicts.find(({ type }) => type === condition["type"]),
    }));
  }
}

const assignments = new WeakMap<GuestPair, Map<string, PlannedGuest>>();

/** Computes the assignment as the real agent of `node` does. */
function assign(pair: GuestPair, node: string): PlannedGuest {
  const byNode = assignments.get(pair) ?? new Map<string, PlannedGuest>();
  const planned = byNode.get(node) ?? planAssignment(pair, node);
  assignments.set(pair, byNode.set(node, planned));
  return planned;
}

function planAssignment(pair: GuestPair, node: string): PlannedGuest {
  const { annotations = {} } = pair.metadata;
  const object = { ...nameOf(pair), generation: 1 };
  return present(planPair(pair, { object, annotations, recoveryDirectory: "" }, node), "a side on this node");
}

const encodeReplicaKey = (guest: string, node: string, vmi: ObjectName | undefined): string =>
  `${guest} ${node} ${vmi?.namespace ?? ""}/${vmi?.name ?? ""}`;

/** A standby that is in sync has to be dropped first. */
const mayRelease = ({ state }: Side, { isInSync }: Record, hasQuorum: boolean): boolean =>
  !HELD_STATES.includes(state) && (hasQuorum || !isInSync);

const syncPercentOf = (record: Record | undefined): number => (record?.isInSync === true ? 100 : 50);

const outputModeOf = (record: Record | undefined): string => (record?.mode === "HighAvailability" ? "leased" : "held");

function encodeQuorumRecord(record: Record): QuorumRecord {
  const { guest, version, term, owner, peer, isInSync, wasInSync = false, lastRequestId, override } = record;
  const peerState = isInSync ? "InSync" : "Stale";
  return { guest, version, term, owner, peer, peerState, epoch: Number(wasInSync), lastRequestId, override };
}

/** The record as the real quorum has it, which stays InSync after a clean stop. */
const encodeStoredRecord = (record: Record): QuorumRecord =>
  encodeQuorumRecord({ ...record, isInSync: record.isInSync || record.stoppedTerm === record.term });

const encodeRecord = ({ spec }: GuestPair, roles: Pick<Record, "term" | "owner" | "peer">): Record => ({
  ...roles,
  guest: spec.guest,
  lastRequestId: "",
  version: roles.term,
  isInSync: false,
  syncSeconds: 0,
  mode: spec.mode,
  raisedSeconds: 0,
  movingSeconds: 0,
});
