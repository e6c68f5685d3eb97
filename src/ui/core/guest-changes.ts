/** Single-patch changes of a ProtectedVM: preconditions, confirmation prompts and progress. */
import { ALLOW_RESTART_ANNOTATION, requestAnnotations } from "../../api/requests.ts";
import { type Json } from "../../lib/json-merge.ts";
import { findLongerPauseMs } from "./live-progress.ts";
import { type WaitStep } from "./requests.ts";
import { findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type Question } from "../../lib/confirmation.ts";

export type GuestChange = {
  /** The reason why the change is not possible now. */
  readonly refused?: string | undefined;
  readonly question: Question;
  /** A merge patch that includes the uid, so it fails on a recreated object. */
  readonly patch: Json;
  /** Determines the progress from the current object. */
  readonly judge: (now: ShownVm) => WaitStep;
};

const encodeMark = ({ metadata }: ShownVm, name: string): Json => ({
  metadata: { uid: metadata.uid, annotations: { [name]: "true" } },
});

const encodeSpec = ({ metadata }: ShownVm, spec: Json): Json => ({ metadata: { uid: metadata.uid }, spec });

export const isShutDown = (vm: ShownVm): boolean => findVmCondition(vm, "Ready")?.reason === "NotRunning";

export const awaitsRestart = (vm: ShownVm): boolean => findVmCondition(vm, "Stalled")?.reason === "RestartNeeded";

export const isRestartAllowed = ({ metadata }: ShownVm): boolean =>
  metadata.annotations?.[ALLOW_RESTART_ANNOTATION] === "true";

function judgeRunning(now: ShownVm): WaitStep {
  const node = now.status?.primary?.node;
  const stalled = findVmCondition(now, "Stalled");
  if (node !== undefined) {
    return { tag: "done", says: `the VM runs on ${node}` };
  }
  // The operator may not have seen yet that the restart is allowed.
  return stalled?.status === "True" && !awaitsRestart(now)
    ? { tag: "refused", says: `action required: ${stalled.message ?? ""}` }
    : { tag: "waiting", says: "the VM is being started" };
}

export const offerStart = (vm: ShownVm): GuestChange => ({
  refused: isShutDown(vm) ? undefined : `${vm.metadata.name} is not shut down`,
  question: {
    explains: ["The VM boots from its disks, and is protected again."],
    asks: `Start ${vm.metadata.name}?`,
  },
  patch: encodeMark(vm, requestAnnotations.start),
  judge: judgeRunning,
});

export const offerRestart = (vm: ShownVm): GuestChange => ({
  refused: awaitsRestart(vm) ? undefined : `${vm.metadata.name} needs no restart`,
  question: {
    explains: ["It is shut down and boots again, ready for replication. Its clients lose their connections."],
    asks: `Restart ${vm.metadata.name} once?`,
  },
  patch: encodeMark(vm, ALLOW_RESTART_ANNOTATION),
  judge: judgeRunning,
});

/** Undefined unless the live protection was refused, and a longer pause would help. */
export function offerLongerPause(vm: ShownVm): GuestChange | undefined {
  const maxPauseMs = findLongerPauseMs(vm);
  if (maxPauseMs === undefined || !awaitsRestart(vm)) {
    return undefined;
  }
  const { name } = vm.metadata;
  return {
    question: {
      explains: [
        `The VM is copied again while it runs, and then pauses for about ${maxPauseMs} ms. Open connections stay open.`,
      ],
      asks: `Move ${name} with a longer pause?`,
    },
    patch: encodeSpec(vm, { liveProtection: { maxPauseMs } }),
    judge: () => ({ tag: "done", says: `retrying with a pause of up to ${maxPauseMs} ms` }),
  };
}

/** The two protection modes, and their effect on clients. */
export const LEVEL_WORDS = {
  FaultTolerant: {
    word: "keeps running",
    means: "Connections survive a failover. Each reply waits a few milliseconds for the standby.",
  },
  HighAvailability: {
    word: "starts again",
    means:
      "It boots on the other node with no disk writes lost. Each disk write waits for the other node; network replies do not.",
  },
} as const;

export const findOtherLevel = ({ spec }: ShownVm): keyof typeof LEVEL_WORDS =>
  spec?.mode === "HighAvailability" ? "FaultTolerant" : "HighAvailability";

export function offerOtherLevel(vm: ShownVm): GuestChange {
  const { name } = vm.metadata;
  const mode = findOtherLevel(vm);
  const { word, means } = LEVEL_WORDS[mode];
  return {
    question: {
      explains: [
        `From then on ${name} ${word} when its node fails. ${means}`,
        "The VM keeps running, but is unprotected until its standby is in sync again.",
      ],
      asks: `Change ${name} to ${mode}?`,
    },
    patch: encodeSpec(vm, { mode }),
    judge: () => ({ tag: "done", says: `mode ${mode} was requested` }),
  };
}

/** Without a policy no more points are sent. */
export function offerPolicy(vm: ShownVm, policy: string | undefined): GuestChange {
  const { name } = vm.metadata;
  if (policy === undefined) {
    return {
      question: {
        explains: [
          "The vault keeps existing points for its retention period. Data written from now on is lost if this site is lost.",
          ...(isSuperseded(vm)
            ? [
                `${name} was started at another site and will also resume here: stop it there first to avoid split brain.`,
              ]
            : []),
        ],
        asks: `Stop sending recovery points of ${name}?`,
        ...(isSuperseded(vm) ? { word: name } : {}),
      },
      patch: encodeSpec(vm, { disasterRecovery: null }),
      judge: () => ({ tag: "done", says: `no more recovery points of ${name} are sent` }),
    };
  }
  return {
    question: {
      explains: ["The VM is not interrupted. The first recovery point is available once the vault has all disk data."],
      asks: `Send recovery points of ${name} with ${policy}?`,
    },
    patch: encodeSpec(vm, { disasterRecovery: { policyRef: { name: policy } } }),
    judge: () => ({ tag: "done", says: `recovery points of ${name} with ${policy} were requested` }),
  };
}

const isSuperseded = (vm: ShownVm): boolean => findVmCondition(vm, "RecoveryPointFresh")?.reason === "Superseded";

/** Pausing does not change the ProtectedVM: it is a KubeVirt request on the primary's VMI. */
export function offerPause(vm: ShownVm): Omit<GuestChange, "patch"> & { readonly verb: "pause" | "unpause" } {
  const { name } = vm.metadata;
  const refused = vm.status?.primary === undefined ? `${name} does not run` : undefined;
  const isPaused = ({ status }: ShownVm): boolean => status?.guestState === "Paused";
  const waiting: WaitStep = { tag: "waiting", says: "waiting for the primary" };
  if (isPaused(vm)) {
    return {
      verb: "unpause",
      refused,
      question: { explains: ["The VM continues from where it was paused."], asks: `Resume ${name}?` },
      judge: (now) => (isPaused(now) ? waiting : { tag: "done", says: `${name} has resumed` }),
    };
  }
  return {
    verb: "pause",
    refused,
    question: {
      explains: ["The VM stops responding, but stays protected. A failover or switchover resumes it."],
      asks: `Pause ${name}?`,
    },
    judge: (now) => (isPaused(now) ? { tag: "done", says: `${name} is paused` } : waiting),
  };
}
