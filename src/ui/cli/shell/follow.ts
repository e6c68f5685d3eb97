/** Watch and wait helpers for API objects. */
import type { ListScope } from "../../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { type KubeObject, type ResourceKind, keyOf } from "../../../platform/kube/kube-object.ts";
import { type Change, Reflector } from "../../../platform/kube/reflector.ts";
import { sleep as rest } from "../../../platform/telemetry/sleep.ts";
import { present } from "../../../lib/assert.ts";
import { kinds, type Session, listObjects } from "./session.ts";
import type { WaitStep } from "../../core/requests.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../../lib/age.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { readOperatorOutage, OPERATOR_CHECK_MS } from "../../../cluster/informers/operator-health.ts";
import { maskVm, type OperatorOutage } from "../../../cluster/core/objects/operator-outage.ts";
import { findStopAllowanceMs } from "../../core/power-changes.ts";

type FollowOptions<T extends KubeObject> = {
  readonly kind: ResourceKind;
  readonly scope: ListScope;
  /** Called once, with all objects that exist. */
  readonly onFirst: (objects: readonly T[]) => void;
  readonly onChange: (change: Change<T>) => void;
};

/** Runs until ^C, and retries during API server outages. */
export async function followObjects<T extends KubeObject>(session: Session, options: FollowOptions<T>): Promise<void> {
  const { cluster, signal, call } = session;
  const { kind, scope } = options;
  // Fail fast on a bad request instead of retrying forever.
  await cluster.list(kind, scope, call);
  const reflector = new Reflector<T>({ cluster, kind, scope });
  reflector.start();
  try {
    await Promise.race([reflector.synced(), untilAborted(signal)]);
    options.onFirst(reflector.list());
    reflector.onChange(options.onChange);
    await untilAborted(signal);
  } finally {
    await reflector.stop();
  }
}

export function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) {
      resolve();
    }
    signal.addEventListener("abort", () => resolve());
  });
}

/** Applies --wait and --no-wait, or else the command's default. */
export const shouldWait = ({ invocation: { spec, switches, negated } }: Pick<Session, "invocation">): boolean =>
  switches.has("wait") || (spec.waits?.isDefault === true && !negated.has("wait"));

export const readWaitTimeoutMs = ({ invocation: { command, spec, numbers } }: Pick<Session, "invocation">): number =>
  numbers.get("timeout") ?? present(spec.waits, `how long ${command} waits`).timeoutMs;

export const unlessDeleted =
  (evaluate: (vm: ProtectedVmView) => WaitStep) =>
  (vm: ProtectedVmView | undefined): WaitStep =>
    vm === undefined ? { tag: "refused", message: "the ProtectedVM was deleted meanwhile" } : evaluate(vm);

export type VmWaitOptions = {
  readonly namespace: string;
  readonly name: string;
  /** Appended to the timeout error: what continues, and how to cancel it. */
  readonly timeoutHint: string;
  readonly decide: (vm: ProtectedVmView | undefined) => Promise<WaitStep> | WaitStep;
};

/** `decide` runs on every change and also at this interval, because it may read other objects. */
const POLL_INTERVAL_MS = 1_000;

/** Shows progress until done or --timeout, and returns the final message. Throws Refused or TimedOut. */
export async function waitForVm(session: Session, wait: VmWaitOptions): Promise<string> {
  const { cluster, terminal, signal } = session;
  const { namespace, name } = wait;
  let timeoutMs = readWaitTimeoutMs(session);
  const scope = { namespace, fieldSelector: `metadata.name=${name}` };
  const reflector = new Reflector<ProtectedVmView>({ cluster, kind: kinds.protectedVm, scope });
  reflector.start();
  const startedAtMs = performance.now();
  try {
    await Promise.race([reflector.synced(), untilAborted(signal), sleep(timeoutMs)]);
    for (;;) {
      signal.throwIfAborted();
      const vm = reflector.get(`${namespace}/${name}`);
      if (!session.invocation.numbers.has("timeout")) {
        timeoutMs = Math.max(timeoutMs, readWaitTimeoutMs(session) + findStopAllowanceMs(vm));
      }
      const untilMs = startedAtMs + timeoutMs;
      const step: WaitStep = reflector.isSynced
        ? await decideVerified(session, wait, vm)
        : { tag: "waiting", message: "the API server is not responding" };
      if (isDone(step, { timeoutHint: wait.timeoutHint, timeoutMs, untilMs })) {
        return step.message;
      }
      terminal.showProgress(step.message);
      await untilChange(reflector, Math.min(POLL_INTERVAL_MS, untilMs - performance.now()), signal);
    }
  } finally {
    await reflector.stop();
  }
}

/** A status that a dead operator left behind must not end the wait. */
async function decideVerified(
  session: Session,
  { decide }: VmWaitOptions,
  vm: ProtectedVmView | undefined,
): Promise<WaitStep> {
  const outage = vm && (await readOperatorOutage(session, [vm]));
  const step = await decide(vm && maskVm(vm, outage));
  return step.tag === "waiting" && outage !== undefined ? { tag: "waiting", message: outage.message } : step;
}

type PollOptions = Pick<VmWaitOptions, "timeoutHint"> & {
  readonly poll: () => Promise<WaitStep>;
  /** The value of `performance.now()` from which the timeout counts. */
  readonly startedAtMs?: number;
};

/** Waits for a condition that spans several objects: calls `poll` once a second, also during API server outages. */
export async function waitUntil(session: Session, { timeoutHint, poll, startedAtMs }: PollOptions): Promise<string> {
  const { terminal, signal } = session;
  const timeoutMs = readWaitTimeoutMs(session);
  const untilMs = (startedAtMs ?? performance.now()) + timeoutMs;
  for (;;) {
    signal.throwIfAborted();
    const step = await poll().catch((error: unknown): WaitStep => {
      if (hasKubeCode(error, "Unreachable", "TimedOut")) {
        return { tag: "waiting", message: "the API server is not responding" };
      }
      throw error;
    });
    if (isDone(step, { timeoutMs, timeoutHint, untilMs })) {
      return step.message;
    }
    terminal.showProgress(step.message);
    await rest(Math.min(POLL_INTERVAL_MS, untilMs - performance.now()), signal);
  }
}

type Limit = Pick<VmWaitOptions, "timeoutHint"> & { readonly timeoutMs: number; readonly untilMs: number };

/** Throws Refused, or TimedOut if still waiting at the deadline. */
function isDone(step: WaitStep, { timeoutMs, timeoutHint, untilMs }: Limit): boolean {
  if (step.tag === "refused") {
    throw new CliFailure("Refused", step.message);
  }
  if (step.tag === "waiting" && performance.now() >= untilMs) {
    throw new CliFailure("TimedOut", `not done after ${formatAge(timeoutMs)} (${step.message}); ${timeoutHint}`);
  }
  return step.tag === "done";
}

function untilChange(reflector: Reflector<ProtectedVmView>, timeoutMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const unsubscribe = reflector.onChange(() => end());
    const timer = setTimeout(() => end(), timeoutMs);
    const end = (): void => {
      clearTimeout(timer);
      unsubscribe();
      signal.removeEventListener("abort", end);
      resolve();
    };
    signal.addEventListener("abort", end);
  });
}

function sleep(durationMs: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, durationMs).unref();
  });
}

type FollowedVms = Pick<FollowOptions<ProtectedVmView>, "scope" | "onFirst"> & {
  readonly onChange: (change: { readonly key: string; readonly after: ProtectedVmView | undefined }) => void;
};

/** Also follows the operator's health, until ^C: when the operator dies, no object changes, but every status does. */
export async function followVerifiedVms(session: Session, { scope, onFirst, onChange }: FollowedVms): Promise<void> {
  const kind = kinds.protectedVm;
  const vms = new Map<string, ProtectedVmView>();
  let outage: OperatorOutage | undefined;
  const checkOperator = async (known: readonly ProtectedVmView[]): Promise<void> => {
    const before = outage;
    outage = await readOperatorOutage(session, known);
    if (outage?.message === before?.message) {
      return;
    }
    if (outage !== undefined) {
      session.terminal.log(`Warning: ${outage.message}`);
    }
    for (const [key, vm] of vms) {
      onChange({ key, after: maskVm(vm, outage) });
    }
  };
  await checkOperator(await listObjects<ProtectedVmView>(session, kind, scope));
  const ended = new AbortController();
  const following = followObjects<ProtectedVmView>(session, {
    kind,
    scope,
    onFirst: (first) => {
      first.forEach((vm) => vms.set(keyOf(vm.metadata), vm));
      onFirst(first.map((vm) => maskVm(vm, outage)));
    },
    onChange: ({ key, after }) => {
      if (after === undefined) {
        vms.delete(key);
      } else {
        vms.set(key, after);
      }
      onChange({ key, after: after && maskVm(after, outage) });
    },
  }).finally(() => {
    ended.abort();
  });
  await Promise.all([following, repeatUntil(ended.signal, () => checkOperator([...vms.values()]))]);
}

async function repeatUntil(signal: AbortSignal, check: () => Promise<void>): Promise<void> {
  await rest(OPERATOR_CHECK_MS, signal);
  while (!signal.aborted) {
    await check().catch((error: unknown) => {
      if (!hasKubeCode(error, "Aborted")) {
        throw error;
      }
    });
    await rest(OPERATOR_CHECK_MS, signal);
  }
}
