/** Whether a guest that was started for a test has come up, by what can be seen of it from outside. */
import { type PortAnswer } from "./port-probe.ts";

/** What the vault's configuration takes for a proof. */
export type StartProofWish = { readonly port?: number | undefined; readonly text?: string | undefined };

export type BootSigns = {
  /** What the serial console has said, as a terminal would show it. */
  readonly console: string;
  readonly hasAgentAnswered: boolean;
  readonly portAnswer: PortAnswer;
  readonly hasPanicked: boolean;
  readonly resetsCount: number;
  /** Why the machine runs no more. */
  readonly ended?: string | undefined;
  /** The guest's time limit in seconds. It is set only once that time is over. */
  readonly overAfterSeconds?: number | undefined;
};

export type BootVerdict = { readonly result: "Passed" | "Failed" | "Unknown"; readonly message: string };

const LOGIN_PROMPT = /(^|\n)[^\n]*\blogin: ?$/i;
/** Console messages after which no guest comes up by itself. */
const LAST_WORDS = [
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

/** Returns undefined while the guest has to be watched further. */
export function judgeBoot(signs: BootSigns, proof: StartProofWish | undefined): BootVerdict | undefined {
  const shown = proof === undefined ? findSign(signs) : findProof(signs, proof);
  if (shown !== undefined) {
    return { result: "Passed", message: shown };
  }
  const failure = findFailure(signs);
  if (failure !== undefined) {
    return { result: "Failed", message: failure };
  }
  return signs.overAfterSeconds === undefined ? undefined : judgeSilence(signs, proof, signs.overAfterSeconds);
}

function findSign({ hasAgentAnswered, console }: BootSigns): string | undefined {
  if (hasAgentAnswered) {
    return "the guest agent answers";
  }
  return LOGIN_PROMPT.test(console) ? "a login prompt stands on the serial console" : undefined;
}

function findProof({ portAnswer, console }: BootSigns, { port, text }: StartProofWish): string | undefined {
  const says = [
    ...(port === undefined ? [] : [portAnswer === "open" ? `port ${port} answers` : undefined]),
    ...(text === undefined ? [] : [console.includes(text) ? `the serial console says "${text}"` : undefined]),
  ];
  return says.includes(undefined) ? undefined : says.join(", ");
}

function findFailure({ ended, hasPanicked, resetsCount, console }: BootSigns): string | undefined {
  if (ended !== undefined) {
    return ended;
  }
  if (hasPanicked) {
    return "the guest's kernel has panicked";
  }
  const words = LAST_WORDS.find((each) => console.includes(each));
  if (words !== undefined) {
    return `the serial console says "${words}"`;
  }
  return resetsCount >= RESETS_MAX ? `the guest starts anew again and again, ${resetsCount} times so far` : undefined;
}

function judgeSilence(signs: BootSigns, proof: StartProofWish | undefined, seconds: number): BootVerdict {
  if (proof === undefined) {
    const says =
      `the guest has run for ${seconds} s, and nothing shows whether it came up: no guest agent answers, and no login prompt ` +
      "stands on its serial console; see the screenshot, and name a proof for this guest in the vault's configuration";
    return { result: "Unknown", message: says };
  }
  const { port, text } = proof;
  const hasText = text === undefined || signs.console.includes(text);
  if (signs.portAnswer === "nowhere" && port !== undefined && hasText) {
    const says =
      `the guest has run for ${seconds} s and never said its IPv4 address, so port ${port} could not be asked: name it as ` +
      "proof.address in the vault's configuration";
    return { result: "Unknown", message: says };
  }
  const lacking = [
    ...(port === undefined || signs.portAnswer === "open"
      ? []
      : [signs.portAnswer === "refused" ? `port ${port} refuses connections` : `port ${port} does not answer`]),
    ...(hasText ? [] : [`the serial console does not say "${text}"`]),
  ];
  return { result: "Failed", message: `after ${seconds} s ${lacking.join(", and ")}` };
}

/**
 * How long a guest that goes on from its memory has to keep running. That is proof enough, because nothing on its
 * console is new.
 */
const GOES_ON_SECONDS = 15;

/** Judges a guest that goes on from its memory. Returns undefined while it has to be watched further. */
export function judgeGoingOn(signs: BootSigns, seconds: number): BootVerdict | undefined {
  const failure = findFailure(signs) ?? (signs.resetsCount > 0 ? "the guest has started anew" : undefined);
  if (failure !== undefined) {
    return { result: "Failed", message: failure };
  }
  if (signs.hasAgentAnswered) {
    return { result: "Passed", message: "the guest goes on from its memory, and its agent answers" };
  }
  const message = `the guest goes on from its memory: it has run for ${GOES_ON_SECONDS} s, without a panic or a restart`;
  return seconds < GOES_ON_SECONDS ? undefined : { result: "Passed", message };
}

/** Returns the log as a terminal would show it: without escapes, and without what a carriage return wrote over. */
export function readConsole(log: string): string {
  return log
    .replaceAll(/\u001b(\[[0-9;?=]*[A-Za-z]|[()][A-Z0-9]|[A-Z=>78c])/g, "")
    .replaceAll(/\r+\n/g, "\n")
    .replaceAll(/[^\n]*\r(?=[^\n])/g, "")
    .replaceAll(/[\u0000-\u0008\u000b-\u001f\u007f]/g, "");
}
