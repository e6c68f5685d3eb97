/**
 * Simulated migrators: two seconds of disks, two of memory, one of switch. They throw when the operator endangers a
 * guest. The protocol simulator (test/sim) covers their real behaviour.
 */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { SideLiveProtection } from "../../src/api/live-protection.ts";
import { parseOverrideRequest, requestAnnotations } from "../../src/api/requests.ts";
import { vmiAnnotations } from "../../src/api/vmi-contract.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { readText } from "../../src/lib/json-merge.ts";
import type { ObjectName } from "../../src/cluster/core/objects/cluster-objects.ts";
import { isAssigned, type SimulatedCluster } from "./cluster.ts";

type Report = Omit<SideLiveProtection, "attempt">;
type Endpoint = { readonly node: string; readonly vmi: ObjectName };

type Attempt = {
  readonly attempt: string;
  readonly source: Endpoint;
  readonly target: Endpoint;
  readonly instanceUid: string | undefined;
  /** An index into STEPS. */
  step: number;
  /** Time for which the target has held the guest without its source. */
  heldSeconds: number;
  sourceReport: Report;
  targetReport: Report;
};

const STEPS = ["Waiting", "Disks", "Disks", "Memory", "Memory", "Switch"] as const;
/** A target that has all of the guest gives up no sooner than this after it has lost its source. */
const HOLD_SECONDS = 15;

const MACHINE = JSON.stringify({
  os: [{ type: [{ "@machine": "pc-q35-rhel9.4.0" }] }],
  memory: [{ "#text": "1048576" }],
  vcpu: [{ "#text": "1" }],
  cpu: [{ "@mode": "custom", model: [{ "#text": "Skylake-Server" }] }],
  devices: [{ interface: [{ alias: [{ "@name": "ua-lan" }], mac: [{ "@address": "52:54:00:12:34:56" }] }] }],
});

const FAILURES: Readonly<Record<string, Report>> = {
  busy: { phase: "Stayed", reason: "MemoryTooBusy", message: "it changes its memory too fast", neededPauseMs: 900 },
  differs: { phase: "Stayed", reason: "MachineDiffers", message: "device ua-lan has another address" },
  owned: { phase: "Stayed", reason: "OwnedElsewhere", message: "the quorum's record gives the VM to node-b" },
  interrupted: { phase: "Stayed", reason: "Interrupted", message: "the agent of the VM's node was restarted" },
};

const isOver = ({ phase }: Report): boolean => phase === "Moved" || phase === "Stayed";

export class SimulatedMigrators {
  /**
   * A key of `FAILURES`, which occurs in the phase Memory; `garbled` for an invalid description; `undeclared` for a target that
   * holds the guest when its source dies; or `unheard` for a source that does not learn that its guest has moved.
   */
  injectedFailure: string | undefined;
  /** Migrations stay in this phase. */
  heldIn: string | undefined;
  readonly #cluster: SimulatedCluster;
  readonly #attempts = new Map<string, Attempt>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Returns the node's migration report, if any. */
  report({ spec }: GuestPair, node: string): SideLiveProtection | undefined {
    const known = this.#attempts.get(spec.guest);
    return known === undefined || spec.liveProtection === undefined
      ? undefined
      : { attempt: known.attempt, ...(node === known.source.node ? known.sourceReport : known.targetReport) };
  }

  /** Whether the target of a migration waits for a QEMU. */
  wantsTarget({ spec }: GuestPair, node: string): boolean {
    const known = this.#attempts.get(spec.guest);
    return known?.target.node === node && known.targetReport.phase === "Waiting";
  }

  /** One second passes. Returns whether the guest has come to run on the target in it. */
  run(pair: GuestPair): boolean {
    const { guest, liveProtection: order } = pair.spec;
    const before = this.#attempts.get(guest);
    if (before?.attempt !== order?.attempt) {
      const isFrozen = before?.sourceReport.phase === "Switch" && !isOver(before.targetReport);
      assert(!isFrozen, "a frozen guest keeps its migrators");
    }
    if (order === undefined) {
      this.#attempts.delete(guest);
      return false;
    }
    if (before?.attempt !== order.attempt) {
      this.#attempts.set(guest, this.#startAttempt(pair, order));
      return false;
    }
    const hadArrived = before.targetReport.phase === "Moved";
    this.#step(pair, before);
    return !hadArrived && before.targetReport.phase === "Moved";
  }

  #startAttempt(pair: GuestPair, { attempt, sourceNode }: { attempt: string; sourceNode: string }): Attempt {
    const [source, target] = [true, false].map((isSource) =>
      pair.spec.sides.find(({ node }) => (node === sourceNode) === isSource),
    );
    assert(source !== undefined && target !== undefined, "the source is one of two sides");
    const qemu = this.#findQemu(source);
    return {
      attempt,
      source,
      target,
      instanceUid: qemu !== undefined && isAssigned(pair, sourceNode, qemu) ? qemu.metadata.uid : undefined,
      step: 0,
      heldSeconds: 0,
      sourceReport: {
        phase: "Waiting",
        machine: this.injectedFailure === "garbled" ? '{"emulator":"/bin/sh"}' : MACHINE,
      },
      targetReport: { phase: "Waiting" },
    };
  }

  #findQemu({ node, vmi: name }: Endpoint): ReturnType<SimulatedCluster["get"]> {
    const vmi = this.#cluster.get("VirtualMachineInstance", name);
    return vmi !== undefined && !this.#cluster.isOff(node) && this.#cluster.hasQemu(vmi) ? vmi : undefined;
  }

  #step(pair: GuestPair, known: Attempt): void {
    this.#applyCancellation(pair, known);
    if (isOver(known.sourceReport)) {
      return;
    }
    const hasSource =
      known.instanceUid !== undefined && this.#findQemu(known.source)?.metadata.uid === known.instanceUid;
    if (this.injectedFailure === "undeclared" && !hasSource) {
      this.#hold(pair, known);
      return;
    }
    if (STEPS[known.step] === "Switch") {
      this.#switch(pair, known, hasSource);
      return;
    }
    const failure = hasSource
      ? this.#findFailure(pair, known)
      : ({ phase: "Stayed", reason: "SourceNotFound" } as const);
    if (failure === undefined) {
      this.#copy(pair, known);
    } else {
      this.#failure(known, failure);
    }
  }

  #applyCancellation({ spec }: GuestPair, known: Attempt): void {
    const isAlone = known.step === 0 || known.heldSeconds >= HOLD_SECONDS;
    const isCancelled = spec.liveProtection?.calledOff === true && !this.#cluster.isOff(known.target.node);
    if (isCancelled && isAlone && !isOver(known.targetReport)) {
      known.targetReport = { phase: "Stayed", reason: "CalledOff" };
    }
  }

  /** The source has died before the record said that the target has everything. In the phase Disks the target has not noticed it. */
  #hold({ metadata }: GuestPair, known: Attempt): void {
    if (isOver(known.targetReport) || STEPS[known.step] !== "Memory") {
      return;
    }
    const forced = parseOverrideRequest(metadata.annotations?.[requestAnnotations.forceOwner]);
    known.heldSeconds += 1;
    known.targetReport = { phase: forced?.node === known.target.node ? "Moved" : "Switch" };
  }

  #findFailure({ spec }: GuestPair, { step, target }: Attempt): Report | undefined {
    if (spec.liveProtection?.calledOff === true) {
      return { phase: "Stayed", reason: "CalledOff" };
    }
    if (step > 0 && this.#findQemu(target) === undefined) {
      return { phase: "Stayed", reason: "TargetLost", message: `the QEMU on ${target.node} has ended` };
    }
    const fitsPause = this.injectedFailure === "busy" && (spec.liveProtection?.maxPauseMs ?? 0) >= 900;
    return STEPS[step] === "Memory" && !fitsPause ? FAILURES[this.injectedFailure ?? ""] : undefined;
  }

  #copy(pair: GuestPair, known: Attempt): void {
    const qemu = this.#findQemu(known.target);
    const isFresh =
      qemu !== undefined && readText(qemu.status, "qemu") === "fresh" && isAssigned(pair, known.target.node, qemu);
    const isReady = known.step > 0 || isFresh;
    if (!isReady || STEPS[known.step] === this.heldIn) {
      return;
    }
    assert(
      qemu?.metadata.annotations?.[vmiAnnotations.runningMachine] === MACHINE,
      "the target is the machine that runs",
    );
    this.#cluster.setStatus("VirtualMachineInstance", known.target.vmi, { qemu: "taken" });
    known.step += 1;
    const phase = present(STEPS[known.step], "a step before the switch has a next one");
    const secondsLeft = STEPS.length - 1 - known.step;
    known.sourceReport = { phase, percent: known.step * 20, leftBytes: secondsLeft * 2 ** 30, secondsLeft };
    known.targetReport = { phase };
  }

  /** The record says InSync from the beginning of this phase. If the target is lost in it, only a person can decide. */
  #switch({ metadata }: GuestPair, known: Attempt, hasSource: boolean): void {
    const { source, target } = known;
    const isUnreported = this.injectedFailure === "unheard";
    if ((isUnreported || known.targetReport.phase !== "Moved") && this.#findQemu(target) === undefined) {
      const forced = parseOverrideRequest(metadata.annotations?.[requestAnnotations.forceOwner]);
      known.sourceReport = { ...known.sourceReport, message: `${target.node} does not answer; a person has to decide` };
      if (forced?.node === source.node) {
        this.#failure(known, {
          phase: "Stayed",
          reason: "TargetLost",
          message: `${target.node} was lost in the switch`,
        });
      }
    } else if (isUnreported) {
      known.targetReport = { phase: "Moved" };
    } else if (this.heldIn !== "Switch" || !hasSource) {
      this.#move(known, hasSource);
    }
  }

  #move(known: Attempt, hasSource: boolean): void {
    const { node, vmi } = known.source;
    known.targetReport = { phase: "Moved" };
    if (hasSource) {
      const strategy = readText(this.#cluster.get("VirtualMachine", vmi)?.status, "runStrategy");
      assert(strategy === "Manual", "KubeVirt does not boot the old disks when the source ends");
      this.#cluster.setStatus("VirtualMachineInstance", vmi, { qemu: "dead" });
    }
    if (!this.#cluster.isOff(node)) {
      known.sourceReport = { phase: "Moved", ...(hasSource ? { pauseMs: 210 } : {}) };
    }
  }

  #failure(known: Attempt, failure: Report): void {
    // A target that the source never reached keeps waiting until the attempt is cancelled.
    if (known.step > 0) {
      known.targetReport = { phase: "Stayed", reason: failure.reason };
      this.#cluster.setStatus("VirtualMachineInstance", known.target.vmi, { qemu: "dead" });
    }
    if (!this.#cluster.isOff(known.source.node)) {
      known.sourceReport = failure;
      this.#cluster.log(known.source.node, `keeps the guest in its ordinary instance: ${failure.reason ?? ""}`);
    }
  }
}
