/** Evaluation of a boot test, from what can be observed outside the guest. */
import type { ProbedPortState } from "./port-probe.ts";

/** The success criteria (`criteria`) in the vault's configuration. */
export type BootCriteria = { readonly port?: number | undefined; readonly text?: string | undefined };

export type BootObservations = {
  /** The serial console's output, as a terminal would show it. */
  readonly console: string;
  readonly hasAgentResponded: boolean;
  readonly portState: ProbedPortState;
  readonly hasPanicked: boolean;
  readonly resetsCount: number;
  readonly stopReason?: string | undefined;
  /** The guest's time limit in seconds. It is set only once that time is over. */
  readonly timedOutAfterSeconds?: number | undefined;
};

export type BootVerdict = { readonly result: "Passed" | "Failed" | "Unknown"; readonly message: string };

const LOGIN_PROMPT = /(^|\n)[^\n]*\blogin: ?$/i;
/** Console messages after which no guest comes up by itself. */
const FATAL_MESSAGES = [
  "Kernel panic - not syncing",
  "No bootable device",
  "No bootable option or device was found",
  "UEFI Interactive Shell",
  "grub rescue>",
  "Gave up waiting for root",
  "You are in emergency mode",
  "Press Enter for maintenance",
] as const;
/** This many resets fail the test. A guest that first boots after a crash may reset itself once or twice. */
const RESETS_MAX = 5;
/** SeaBIOS follows each reset with two of its own, so the RESET events within this time belong to one reboot. */
const REBOOT_MS = 1_000;

/** Returns the times of the reboots so far, given one more RESET event. */
export const recordReset = (rebootTimesMs: readonly number[], nowMs: number): readonly number[] =>
  nowMs - (rebootTimesMs.at(-1) ?? -Infinity) < REBOOT_MS ? rebootTimesMs : [...rebootTimesMs, nowMs];

/** Returns undefined while the guest has to be watched further. */
export function evaluateBoot(observed: BootObservations, criteria: BootCriteria | undefined): BootVerdict | undefined {
  const evidence = criteria === undefined ? matchDefaultCriteria(observed) : matchCriteria(observed, criteria);
  if (evidence !== undefined) {
    return { result: "Passed", message: evidence };
  }
  const failure = findFailure(observed);
  if (failure !== undefined) {
    return { result: "Failed", message: failure };
  }
  return observed.timedOutAfterSeconds === undefined
    ? undefined
    : evaluateTimeout(observed, criteria, observed.timedOutAfterSeconds);
}

function matchDefaultCriteria({ hasAgentResponded, console }: BootObservations): string | undefined {
  if (hasAgentResponded) {
    return "the guest agent responds";
  }
  return LOGIN_PROMPT.test(console) ? "the serial console shows a login prompt" : undefined;
}

function matchCriteria({ portState, console }: BootObservations, { port, text }: BootCriteria): string | undefined {
  const matches = [
    ...(port === undefined ? [] : [portState === "open" ? `port ${port} responds` : undefined]),
    ...(text === undefined ? [] : [console.includes(text) ? `the serial console shows "${text}"` : undefined]),
  ];
  return matches.includes(undefined) ? undefined : matches.join(", ");
}

function findFailure({ stopReason, hasPanicked, resetsCount, console }: BootObservations): string | undefined {
  if (stopReason !== undefined) {
    return stopReason;
  }
  if (hasPanicked) {
    return "the guest's kernel has panicked";
  }
  const fatalMessage = FATAL_MESSAGES.find((each) => console.includes(each));
  if (fatalMessage !== undefined) {
    return `the serial console shows "${fatalMessage}"`;
  }
  return resetsCount >= RESETS_MAX ? `the VM keeps rebooting, ${resetsCount} times so far` : undefined;
}

function evaluateTimeout(observed: BootObservations, criteria: BootCriteria | undefined, seconds: number): BootVerdict {
  if (criteria === undefined) {
    const message =
      `the VM ran for ${seconds} s with no sign of a successful boot: no guest agent responds, and no login prompt ` +
      "is on its serial console; see the screenshot, and set a proof for this VM in the vault's configuration";
    return { result: "Unknown", message };
  }
  const { port, text } = criteria;
  const hasText = text === undefined || observed.console.includes(text);
  if (observed.portState === "noAddress" && port !== undefined && hasText) {
    const message =
      `the VM ran for ${seconds} s without announcing an IPv4 address, and port ${port} is not open at an IPv6 address ` +
      "that it announced: set proof.address in the vault's configuration";
    return { result: "Unknown", message };
  }
  const unmet = [
    ...(port === undefined || observed.portState === "open"
      ? []
      : [observed.portState === "refused" ? `port ${port} refuses connections` : `port ${port} does not respond`]),
    ...(hasText ? [] : [`the serial console does not show "${text}"`]),
  ];
  return { result: "Failed", message: `after ${seconds} s ${unmet.join(", and ")}` };
}

/** The time for which a resumed guest has to keep running. That suffices, because it prints nothing new on its console. */
const RESUME_TEST_SECONDS = 15;

/** Evaluates a guest that resumed from saved memory. Returns undefined while it has to be watched further. */
export function evaluateResume(observed: BootObservations, seconds: number): BootVerdict | undefined {
  const failure = findFailure(observed) ?? (observed.resetsCount > 0 ? "the VM rebooted" : undefined);
  if (failure !== undefined) {
    return { result: "Failed", message: failure };
  }
  if (observed.hasAgentResponded) {
    return { result: "Passed", message: "the VM resumed from saved memory, and its guest agent responds" };
  }
  const message = `the VM resumed from saved memory: it ran for ${RESUME_TEST_SECONDS} s, without a panic or a restart`;
  return seconds < RESUME_TEST_SECONDS ? undefined : { result: "Passed", message };
}

/** Returns the log as a terminal would show it: without escapes, and without what a carriage return wrote over. */
export function readConsole(log: string): string {
  return log
    .replaceAll(/\u001b(\[[0-9;?=]*[A-Za-z]|[()][A-Z0-9]|[A-Z=>78c])/g, "")
    .replaceAll(/\r+\n/g, "\n")
    .replaceAll(/[^\n]*\r(?=[^\n])/g, "")
    .replaceAll(/[\u0000-\u0008\u000b-\u001f\u007f]/g, "");
}
