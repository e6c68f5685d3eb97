/** What a person changes of a ProtectedVM with one patch: whether it makes sense now, what will happen, and how far it is. */
import { ALLOW_RESTART_ANNOTATION, requestAnnotations } from "../../api/requests.ts";
import { type Json } from "../../lib/json-merge.ts";
import { findLongerPauseMs } from "./live-progress.ts";
import { type WaitStep } from "./requests.ts";
import { findVmCondition, type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type Question } from "../../lib/confirmation.ts";

export type GuestChange = {
  /** Why the change makes no sense now. */
  readonly refused?: string | undefined;
  readonly question: Question;
  /** A merge patch that names the uid, so that another object of that name is refused. */
  readonly patch: Json;
  /** Takes the object as it is later. */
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
    return { tag: "done", says: `the guest runs on ${node}` };
  }
  // The operator may not have seen yet that the restart is allowed.
  return stalled?.status === "True" && !awaitsRestart(now)
    ? { tag: "refused", says: `it waits for you: ${stalled.message ?? ""}` }
    : { tag: "waiting", says: "the guest is being started" };
}

export const offerStart = (vm: ShownVm): GuestChange => ({
  refused: isShutDown(vm) ? undefined : `${vm.metadata.name} is not shut down`,
  question: {
    explains: ["The guest boots from its disks, and is protected again."],
    asks: `Start ${vm.metadata.name}?`,
  },
  patch: encodeMark(vm, requestAnnotations.start),
  judge: judgeRunning,
});

export const offerRestart = (vm: ShownVm): GuestChange => ({
  refused: awaitsRestart(vm) ? undefined : `${vm.metadata.name} needs no restart`,
  question: {
    explains: ["It is shut down and boots again, in a form that can be copied. Its clients lose their connections."],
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
        `The guest is copied once more while it runs, and then stands still for about ${maxPauseMs} ms. Open connections stay open.`,
      ],
      asks: `Move ${name} with a longer pause?`,
    },
    patch: encodeSpec(vm, { liveProtection: { maxPauseMs } }),
    judge: () => ({ tag: "done", says: `it is tried again, with a pause of up to ${maxPauseMs} ms` }),
  };
}

/** The two levels of availability, and what each means to the guest's clients. */
export const LEVEL_WORDS = {
  FaultTolerant: {
    word: "keeps running",
    means: "Clients notice nothing. Its answers wait for the other node, some milliseconds each.",
  },
  HighAvailability: {
    word: "starts again",
    means:
      "It boots on the other node with every write. Each disk write waits for the other node; network replies do not.",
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
        "The guest runs on, without protection until its standby is in sync again.",
      ],
      asks: `Change ${name} to ${mode}?`,
    },
    patch: encodeSpec(vm, { mode }),
    judge: () => ({ tag: "done", says: `the level ${mode} is asked for` }),
  };
}

/** Without a policy no more points are sent. */
export function offerPolicy(vm: ShownVm, policy: string | undefined): GuestChange {
  const { name } = vm.metadata;
  if (policy === undefined) {
    return {
      question: {
        explains: [
          "The vault keeps the points that it has, for as long as it is set to. What the guest writes from now on is lost with this site.",
          ...(isSuperseded(vm)
            ? [
                `${name} was started at another site, and goes on here as well: end it over there first, or clients find two of it.`,
              ]
            : []),
        ],
        asks: `Send no more recovery points of ${name}?`,
        ...(isSuperseded(vm) ? { word: name } : {}),
      },
      patch: encodeSpec(vm, { disasterRecovery: null }),
      judge: () => ({ tag: "done", says: `no more recovery points of ${name} are sent` }),
    };
  }
  return {
    question: {
      explains: [
        "The guest is not interrupted. All that the vault lacks of its disks is sent, before there is a point.",
      ],
      asks: `Send recovery points of ${name} by ${policy}?`,
    },
    patch: encodeSpec(vm, { disasterRecovery: { policyRef: { name: policy } } }),
    judge: () => ({ tag: "done", says: `recovery points of ${name} by ${policy} are asked for` }),
  };
}

const isSuperseded = (vm: ShownVm): boolean => findVmCondition(vm, "RecoveryPointFresh")?.reason === "Superseded";

/** A pause is no change of the ProtectedVM: KubeVirt is asked, about the instance that runs the guest. */
export function offerPause(vm: ShownVm): Omit<GuestChange, "patch"> & { readonly verb: "pause" | "unpause" } {
  const { name } = vm.metadata;
  const refused = vm.status?.primary === undefined ? `${name} does not run` : undefined;
  const isPaused = ({ status }: ShownVm): boolean => status?.guestState === "Paused";
  const waiting: WaitStep = { tag: "waiting", says: "waiting for the side that runs the guest" };
  if (isPaused(vm)) {
    return {
      verb: "unpause",
      refused,
      question: { explains: ["It goes on where it stands."], asks: `Let ${name} go on?` },
      judge: (now) => (isPaused(now) ? waiting : { tag: "done", says: `${name} goes on` }),
    };
  }
  return {
    verb: "pause",
    refused,
    question: {
      explains: [
        "The guest stands still, answers nobody, and stays protected. A takeover or a switchover lets it go on.",
      ],
      asks: `Pause ${name}?`,
    },
    judge: (now) => (isPaused(now) ? { tag: "done", says: `${name} is paused` } : waiting),
  };
}
