/** Runs the local qemu-img on an untrusted file, with an explicit format, no backing files, and CPU and memory limits. */
import { spawn } from "node:child_process";
import type { ImageLocation } from "../files/file-source.ts";
import { ImageFailure } from "../core/image-failure.ts";
import { driverOf, type ImportFormat } from "../core/image-header.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import type { FileRange } from "../core/image-layout.ts";

export type QemuImgRun = {
  readonly args: readonly string[];
  readonly cpuSeconds: number;
  readonly memoryBytes: number;
  readonly signal: AbortSignal;
  /** Called with each chunk of qemu-img's output. */
  readonly onOutput?: (text: string) => void;
};

/** Limits for inspecting an image; OpenStack and CDI use similar ones. */
export const INSPECT_LIMITS = { cpuSeconds: 60, memoryBytes: 2 ** 30 } as const;
/** The memory limit for reading a whole image. */
export const READ_MEMORY_BYTES = 2 * 2 ** 30;
export const readSecondsMax = (bytes: number): number => 120 + Math.ceil(bytes / 2 ** 30) * 60;

const OUTPUT_LENGTH_MAX = 1024 * 1024;
const NOT_FOUND = 127;
const ONLY_LEAKS = 3;

/**
 * Encodes an image as a block node, for any argument that takes a file name. QEMU then does not guess the format, and opens no
 * backing file. `range` limits the node to a part of the virtual disk.
 */
export function encodeNode({ path, part }: ImageLocation, format: ImportFormat, range?: FileRange): string {
  const file = { driver: "file", filename: path };
  const node = part === undefined ? file : { driver: "raw", offset: part.offset, size: part.bytes, file };
  // By default QEMU takes the size of some VHDs from their geometry, and cuts off the end of the disk.
  const options = format === "vhd" ? { force_size_calc: "current_size" } : {};
  const disk = { driver: driverOf(format), ...options, file: node, ...(format === "raw" ? {} : { backing: null }) };
  return `json:${JSON.stringify(range === undefined ? disk : { driver: "raw", offset: range.at, size: range.bytes, file: disk })}`;
}

/**
 * A shell sets the limits, because Node cannot. Unsupported ones are skipped (macOS has no memory limit). The
 * environment is cleared of anything that could name files.
 */
export function runQemuImg({ args, cpuSeconds, memoryBytes, signal, onOutput }: QemuImgRun): Promise<string> {
  const script = 'ulimit -t "$1"; ulimit -v "$2" 2>/dev/null; ulimit -c 0; shift 2; exec qemu-img "$@"';
  const limits = [String(cpuSeconds), String(Math.ceil(memoryBytes / 1024))];
  const child = spawn("sh", ["-c", script, "sh", ...limits, ...args], {
    stdio: ["ignore", "pipe", "pipe"],
    signal,
    env: { PATH: process.env["PATH"] ?? "/usr/bin:/bin", LC_ALL: "C" },
  });
  let [output, stderr] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    onOutput?.(text);
    output = onOutput === undefined ? (output + text).slice(0, OUTPUT_LENGTH_MAX) : "";
  });
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    stderr = (stderr + text).slice(0, 4_096);
  });
  return new Promise((resolve, reject) => {
    child.once("error", (cause) => reject(signal.aborted ? cause : needsQemuImg(cause)));
    child.once("close", (status, killedBy) => {
      if (status === 0 || (args[0] === "check" && status === ONLY_LEAKS)) {
        resolve(output);
      } else {
        reject(status === NOT_FOUND ? needsQemuImg() : explainExit(args, { status, killedBy, stderr }));
      }
    });
  });
}

/** Throws a CliFailure that says how to get the program. */
export async function assertQemuImg(signal: AbortSignal): Promise<void> {
  await runQemuImg({ ...INSPECT_LIMITS, args: ["--version"], signal });
}

const needsQemuImg = (cause?: unknown): CliFailure =>
  new CliFailure(
    "Failed",
    "images other than plain raw files need qemu-img on this machine, and it is not in the PATH: install qemu-utils (Debian), qemu-img " +
      "(Fedora) or qemu (Homebrew)",
    { cause },
  );

type Exit = { readonly status: number | null; readonly killedBy: NodeJS.Signals | null; readonly stderr: string };

function explainExit([subcommand = ""]: readonly string[], { status, killedBy, stderr }: Exit): ImageFailure {
  if (killedBy !== null) {
    return new ImageFailure(
      "TooLarge",
      `qemu-img ${subcommand} needed more time or memory than it is given (${killedBy})`,
    );
  }
  if (stderr.includes("log that needs to be replayed")) {
    return new ImageFailure(
      "Damaged",
      "it was not closed cleanly; replay its log in a copy: qemu-img check -r all COPY",
    );
  }
  const lastError = stderr
    .trim()
    .split("\n")
    .at(-1)
    ?.replaceAll(/json:\{[^']*\}/g, "the image");
  return new ImageFailure(
    "Damaged",
    `qemu-img ${subcommand} rejects it (${lastError === "" ? `status ${status}` : lastError})`,
  );
}

/** Runs qemu-img and parses its JSON. */
export async function queryQemuImg(run: QemuImgRun): Promise<unknown> {
  const text = await runQemuImg(run);
  try {
    return JSON.parse(text) as unknown;
  } catch (cause) {
    throw new ImageFailure("Damaged", "qemu-img's output is not valid JSON", { cause });
  }
}

/** Parses the progress that `convert -p` prints, such as `    (12.34/100%)`. */
export function parseProgress(text: string): number | undefined {
  const found = [...text.matchAll(/\((\d+\.\d+)\/100%\)/g)].at(-1)?.[1];
  return found === undefined ? undefined : Number(found);
}

/** Rounds a percentage to steps of 5, for output in which every change is a line. */
export const roundPercent = (percent: number): number => 5 * Math.floor(percent / 5);
