/** Mutants of the cutover rules. The model and the simulation must detect each of them. */
import {
  type MigrationSource,
  type SourceEffect,
  type SourceEvent,
  type SourceStep,
  startSource,
  stepSource,
} from "../../../src/live-protection/core/switch/source.ts";
import { requestRecordChange } from "../../../src/live-protection/core/switch/switch.ts";
import {
  type MigrationTarget,
  startTarget,
  stepTarget,
  type TargetEffect,
  type TargetEvent,
  type TargetStep,
} from "../../../src/live-protection/core/switch/target.ts";
import { decideQuorumRequest, type QuorumChange } from "../../../src/replication/core/quorum-record.ts";
import type { SwitchFault } from "./moves.ts";
import type { SwitchRules } from "./world.ts";

export type SwitchMutant = {
  readonly rule: string;
  readonly rules: Partial<SwitchRules>;
  /** The faults that expose it. */
  readonly faults: readonly SwitchFault[];
  /** The number of faults needed, if not one of each. */
  readonly faultsMax?: number;
  /** The expected violation message. */
  readonly expected: RegExp;
};

type Effects = { readonly effects: readonly (SourceEffect | TargetEffect)[] };

const requestsChange = ({ effects }: Effects, tag: QuorumChange["tag"]): boolean =>
  effects.some((effect) => effect.tag === "ask" && effect.request.change.tag === tag);

const hasEffect = ({ effects }: Effects, tag: Effects["effects"][number]["tag"]): boolean =>
  effects.some((effect) => effect.tag === tag);

const killSource = ({ source }: SourceStep): SourceStep => ({
  source: { ...source, phase: "ended" },
  effects: [{ tag: "endMoved" }],
});

const BOTH_RUN = /two guests|without a write|while the record names the other side/;

export const switchMutants: readonly SwitchMutant[] = [
  {
    rule: "the source is not frozen before declareInSync",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return hasEffect(done, "freeze") ? stepSource(done.source, { tag: "frozen" }) : done;
      },
    },
    faults: ["the source's agent dies"],
    expected: BOTH_RUN,
  },
  {
    rule: "a source that has resumed before it was frozen is handed over",
    rules: {
      stepSource: (source, event) =>
        stepSource(source, source.phase === "freezing" && event.tag === "failed" ? { tag: "frozen" } : event),
    },
    faults: ["somebody cancels the migration in QEMU"],
    expected: /without a write/,
  },
  {
    rule: "the source is resumed on a record that names it, without runAlone",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return source.phase === "settling" && requestsChange(done, "runAlone")
          ? { source: { ...done.source, phase: "restoring" }, effects: [{ tag: "restore" }] }
          : done;
      },
    },
    faults: ["the source's request times out"],
    expected: BOTH_RUN,
  },
  {
    rule: "a request that has timed out counts as not delivered",
    rules: {
      stepSource: (source, event) =>
        stepSource(
          source,
          event.tag === "answered" && event.response.tag === "unknown"
            ? { ...event, response: { tag: "unreachable" } }
            : event,
        ),
    },
    faults: ["the source's request times out"],
    expected: BOTH_RUN,
  },
  {
    rule: "a new migrator resumes a frozen source without a quorum request",
    rules: { startSource: (identity, found) => startSource(identity, found === "frozen" ? "begun" : found) },
    faults: ["the source's agent dies"],
    expected: BOTH_RUN,
  },
  {
    rule: "the source is killed right after handOver",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return hasEffect(done, "tellGranted") ? killSource(done) : done;
      },
    },
    faults: [],
    expected: /the source is killed although/,
  },
  {
    rule: "the source is killed as soon as it reads that the record names the target",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return event.tag === "recordRead" && event.record?.owner === source.identity.peer ? killSource(done) : done;
      },
    },
    faults: [],
    expected: /the source is killed although/,
  },
  {
    rule: "a source without a QEMU takes the guest back from a target that has its memory",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return event.tag === "recordRead" && requestsChange(done, "handOver")
          ? { ...done, effects: [requestRecordChange(source.identity, event.record, { tag: "runAlone" })] }
          : done;
      },
    },
    faults: ["the source's node dies"],
    expected: /its memory could have been kept/,
  },
  {
    rule: "a source without a QEMU gives the guest to a target that has no copy",
    rules: {
      stepSource: (source: MigrationSource, event: SourceEvent): SourceStep => {
        const done = stepSource(source, event);
        return event.tag === "recordRead" &&
          event.record !== undefined &&
          !source.hasQemu &&
          requestsChange(done, "runAlone")
          ? stepSource(
              { ...done.source, record: event.record, phase: "freezing", failure: undefined },
              { tag: "frozen" },
            )
          : done;
      },
    },
    faults: ["the source's node dies"],
    expected: /boots from the target's disks, which lack a write/,
  },
  {
    rule: "a target that has lost the link runs on InSync, without takeOver",
    rules: {
      stepTarget: (target: MigrationTarget, event: TargetEvent): TargetStep => {
        const done = stepTarget(target, event);
        return requestsChange(done, "takeOver")
          ? stepTarget({ ...done.target, hasPendingRequest: false }, { tag: "granted" })
          : done;
      },
    },
    faults: ["the link breaks"],
    expected: BOTH_RUN,
  },
  {
    rule: "a target that runs ahead does not wait for the record",
    rules: {
      stepTarget: (target: MigrationTarget, event: TargetEvent): TargetStep => {
        const done = stepTarget(target, event);
        return hasEffect(done, "runAhead")
          ? { target: { ...done.target, phase: "ended" }, effects: [...done.effects, { tag: "endArrived" }] }
          : done;
      },
    },
    faults: [],
    expected: BOTH_RUN,
  },
  {
    rule: "a new migrator mistakes a loaded guest for one that has arrived",
    rules: {
      startTarget: (identity, stage, hasQemu) => startTarget(identity, stage === "loaded" ? "arrived" : stage, hasQemu),
    },
    faults: ["the target's agent dies"],
    expected: /while the record names the other side/,
  },
  {
    rule: "a new migrator drops a loaded guest",
    rules: {
      startTarget: (identity, stage, hasQemu) =>
        startTarget(identity, stage === "loaded" ? "receiving" : stage, hasQemu),
    },
    faults: ["the target's agent dies"],
    expected: /never ends/,
  },
  {
    rule: "a target whose QEMU has died boots the guest instead of handing it back",
    rules: {
      stepTarget: (target: MigrationTarget, event: TargetEvent): TargetStep => {
        const done = stepTarget(target, event);
        return requestsChange(done, "declareInSync") ? startTarget(target.identity, "arrived", false) : done;
      },
    },
    faults: ["the target's QEMU dies"],
    expected: /its memory could have been kept/,
  },
  {
    rule: "a target does not poll the record while it receives",
    rules: {
      stepTarget: (target, event) =>
        stepTarget(
          target,
          target.phase === "receiving" && event.tag === "recordRead" ? { tag: "recordUnread" } : event,
        ),
    },
    faults: ["the target's node dies"],
    expected: /never ends/,
  },
  {
    rule: "a target whose node was booted keeps a guest that it had begun to hand back",
    rules: {
      stepTarget: (target: MigrationTarget, event: TargetEvent): TargetStep => {
        const done = stepTarget(target, event);
        return target.phase === "looking" && requestsChange(done, "handOver")
          ? startTarget(target.identity, "arrived", false)
          : done;
      },
    },
    faults: ["the target's QEMU dies", "the target's node dies"],
    expected: /says that it stayed|its memory could have been kept/,
  },
  {
    rule: "a target whose node was booted keeps the guest without runAlone",
    rules: {
      stepTarget: (target: MigrationTarget, event: TargetEvent): TargetStep => {
        const done = stepTarget(target, event);
        return requestsChange(done, "runAlone") ? startTarget(target.identity, "arrived", false) : done;
      },
    },
    faults: ["the target's QEMU dies", "the target's node dies"],
    faultsMax: Infinity,
    expected: /says that it stayed/,
  },
  {
    rule: "the quorum ignores the version that a request was made on",
    rules: {
      decide: (record, request) => decideQuorumRequest(record, { ...request, expectedVersion: record?.version ?? 0 }),
    },
    faults: ["the source's request times out"],
    expected: BOTH_RUN,
  },
];
