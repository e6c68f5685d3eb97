/** Evaluation of a boot test, from what can be observed outside the guest. */
import { type PortAnswer } from "./port-probe.ts";

/** The success criteria (`proof`) in the vault's configuration. */
export type StartProofWish = { readonly port?: number | undefined; readonly text?: string | undefined };

export type BootSigns = {
  /** The serial console's output, as a terminal would show it. */
  readonly console: string;
  readonly hasAgentAnswered: boolean;
  readonly portAnswer: PortAnswer;
  readonly hasPanicked: boolean;
  readonly resetsCount: number;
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
    return "the guest agent responds";
  }
  return LOGIN_PROMPT.test(console) ? "the serial console shows a login prompt" : undefined;
}

function findProof({ portAnswer, console }: BootSigns, { port, text }: StartProofWish): string | undefined {
  const says = [
    ...(port === undefined ? [] : [portAnswer === "open" ? `port ${port} responds` : undefined]),
    ...(text === undefined ? [] : [console.includes(text) ? `the serial console shows "${text}"` : undefined]),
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
    return `the serial console shows "${words}"`;
  }
  return resetsCount >= RESETS_MAX ? `the VM keeps rebooting, ${resetsCount} times so far` : undefined;
}

function judgeSilence(signs: BootSigns, proof: StartProofWish | undefined, seconds: number): BootVerdict {
  if (proof === undefined) {
    const says =
      `the VM ran for ${seconds} s with no sign of a successful boot: no guest agent responds, and no login prompt ` +
      "is on its serial console; see the screenshot, and set a proof for this VM in the vault's configuration";
    return { result: "Unknown", message: says };
  }
  const { port, text } = proof;
  const hasText = text === undefined || signs.console.includes(text);
  if (signs.portAnswer === "nowhere" && port !== undefined && hasText) {
    const says =
      `the VM ran for ${seconds} s without announcing its IPv4 address, so port ${port} could not be probed: set ` +
      "proof.address in the vault's configuration";
    return { result: "Unknown", message: says };
  }
  const lacking = [
    ...(port === undefined || signs.portAnswer === "open"
      ? []
      : [signs.portAnswer === "refused" ? `port ${port} refuses connections` : `port ${port} does not respond`]),
    ...(hasText ? [] : [`the serial console does not show "${text}"`]),
  ];
  return { result: "Failed", message: `after ${seconds} s ${lacking.join(", and ")}` };
}

/** The time for which a resumed guest has to keep running. That suffices, because it prints nothing new on its console. */
const GOES_ON_SECONDS = 15;

/** Evaluates a guest that resumed from saved memory. Returns undefined while it has to be watched further. */
export function judgeGoingOn(signs: BootSigns, seconds: number): BootVerdict | undefined {
  const failure = findFailure(signs) ?? (signs.resetsCount > 0 ? "the VM rebooted" : undefined);
  if (failure !== undefined) {
    return { result: "Failed", message: failure };
  }
  if (signs.hasAgentAnswered) {
    return { result: "Passed", message: "the VM resumed from saved memory, and its guest agent responds" };
  }
  const message = `the VM resumed from saved memory: it ran for ${GOES_ON_SECONDS} s, without a panic or a restart`;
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
