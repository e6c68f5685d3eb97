/** Watch and wait helpers for API objects. */
import { type ListScope } from "../../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { type KubeObject, type ResourceKind } from "../../../platform/kube/kube-object.ts";
import { type Change, Reflector } from "../../../platform/kube/reflector.ts";
import { sleep as rest } from "../../../platform/telemetry/sleep.ts";
import { present } from "../../../lib/assert.ts";
import { COMMANDS } from "./command-table.ts";
import { kinds, type Session } from "./session.ts";
import { type WaitStep } from "../../core/requests.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { writeAge } from "../../../lib/age.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { readOperatorOutage } from "../../../cluster/informers/operator-health.ts";
import { maskVm } from "../../../cluster/core/objects/operator-outage.ts";

export type Followed<T extends KubeObject> = {
  readonly kind: ResourceKind;
  readonly scope: ListScope;
  /** Called once, with all objects that exist. */
  readonly onFirst: (objects: readonly T[]) => void;
  readonly onChange: (change: Change<T>) => void;
};

/** Runs until ^C, and retries during API server outages. */
export async function followObjects<T extends KubeObject>(session: Session, followed: Followed<T>): Promise<void> {
  const { cluster, signal, call } = session;
  const { kind, scope } = followed;
  // Fail fast on a bad request instead of retrying forever.
  await cluster.list(kind, scope, call);
  const reflector = new Reflector<T>({ cluster, kind, scope });
  reflector.start();
  try {
    await Promise.race([reflector.synced(), untilAborted(signal)]);
    followed.onFirst(reflector.list());
    reflector.onChange(followed.onChange);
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
    signal.addEventListener("abort", () => {
      resolve();
    });
  });
}

/** Applies --wait and --no-wait, or else the command's default. */
export const isToWait = ({ invocation: { command, switches, refused } }: Pick<Session, "invocation">): boolean =>
  switches.has("wait") || (COMMANDS[command].waits?.isDefault === true && !refused.has("wait"));

export const readTimeLimitMs = ({ invocation: { command, numbers } }: Pick<Session, "invocation">): number =>
  numbers.get("timeout") ?? present(COMMANDS[command].waits, `how long ${command} waits`).timeoutMs;

export type Wait = {
  readonly namespace: string;
  readonly name: string;
  /** Appended to the timeout error: what continues, and how to cancel it. */
  readonly stays: string;
  readonly decide: (vm: ShownVm | undefined) => Promise<WaitStep> | WaitStep;
};

/** `decide` runs on every change and also at this interval, because it may read other objects. */
const LOOK_EVERY_MS = 1_000;

/** Shows progress until done or --timeout, and returns the final message. Throws Refused or TimedOut. */
export async function waitForVm(session: Session, wait: Wait): Promise<string> {
  const { cluster, terminal, signal } = session;
  const { namespace, name } = wait;
  const timeoutMs = readTimeLimitMs(session);
  const scope = { namespace, fieldSelector: `metadata.name=${name}` };
  const reflector = new Reflector<ShownVm>({ cluster, kind: kinds.protectedVm, scope });
  reflector.start();
  const untilMs = performance.now() + timeoutMs;
  try {
    await Promise.race([reflector.synced(), untilAborted(signal), sleep(timeoutMs)]);
    for (;;) {
      signal.throwIfAborted();
      const step: WaitStep = reflector.isSynced
        ? await decideVerified(session, wait, reflector.get(`${namespace}/${name}`))
        : { tag: "waiting", says: "the API server is not responding" };
      if (isDone(step, { stays: wait.stays, timeoutMs, untilMs })) {
        return step.says;
      }
      terminal.showProgress(step.says);
      await untilChange(reflector, Math.min(LOOK_EVERY_MS, untilMs - performance.now()), signal);
    }
  } finally {
    await reflector.stop();
  }
}

/** A status that a dead operator left behind must not end the wait. */
async function decideVerified(session: Session, { decide }: Wait, vm: ShownVm | undefined): Promise<WaitStep> {
  const outage = vm && (await readOperatorOutage(session, [vm]));
  const step = await decide(vm && maskVm(vm, outage));
  return step.tag === "waiting" && outage !== undefined ? { tag: "waiting", says: outage.message } : step;
}

type Look = Pick<Wait, "stays"> & { readonly look: () => Promise<WaitStep> };

/** Waits for a condition that spans several objects: calls `look` once a second, also during API server outages. */
export async function waitUntil(session: Session, { stays, look }: Look): Promise<string> {
  const { terminal, signal } = session;
  const timeoutMs = readTimeLimitMs(session);
  const untilMs = performance.now() + timeoutMs;
  for (;;) {
    signal.throwIfAborted();
    const step = await look().catch((error: unknown): WaitStep => {
      if (hasKubeCode(error, "Unreachable", "TimedOut")) {
        return { tag: "waiting", says: "the API server is not responding" };
      }
      throw error;
    });
    if (isDone(step, { timeoutMs, stays, untilMs })) {
      return step.says;
    }
    terminal.showProgress(step.says);
    await rest(Math.min(LOOK_EVERY_MS, untilMs - performance.now()), signal);
  }
}

type Limit = Pick<Wait, "stays"> & { readonly timeoutMs: number; readonly untilMs: number };

/** Throws Refused, or TimedOut if still waiting at the deadline. */
function isDone(step: WaitStep, { timeoutMs, stays, untilMs }: Limit): boolean {
  if (step.tag === "refused") {
    throw new CliFailure("Refused", step.says);
  }
  if (step.tag === "waiting" && performance.now() >= untilMs) {
    throw new CliFailure("TimedOut", `not done after ${writeAge(timeoutMs)} (${step.says}); ${stays}`);
  }
  return step.tag === "done";
}

function untilChange(reflector: Reflector<ShownVm>, timeoutMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const forget = reflector.onChange(() => {
      end();
    });
    const timer = setTimeout(() => {
      end();
    }, timeoutMs);
    const end = (): void => {
      clearTimeout(timer);
      forget();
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
