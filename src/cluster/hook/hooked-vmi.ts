/** Parser for the VMI JSON that KubeVirt passes to the hook. */
import { type MacTranslation, parseMacTranslations } from "../../api/mac-translation.ts";
import { parsePinnedCpu, type PinnedCpu } from "../../api/pinned-cpu.ts";
import { parseRunningMachine, type RunningMachine } from "../../api/running-machine.ts";
import { GUEST_NAME_PATTERN, VMI_SHAPES, vmiAnnotations, type VmiShape } from "../../api/vmi-contract.ts";
import { Failure, messageOf } from "../../lib/failure.ts";
import { parseTscFrequency } from "../../lib/tsc.ts";

export type HookedVmi = {
  readonly guest: string;
  readonly node: string;
  readonly startedAs: VmiShape;
  /** The machine that the guest runs as, if it was started without the hook. */
  readonly runningMachine?: RunningMachine | undefined;
  /** The CPU of a first start, unless the spec says all of it. */
  readonly cpu?: PinnedCpu | undefined;
  /** In Hz, if the VM already runs with a configured frequency. */
  readonly tscFrequency?: number | undefined;
  /** The interfaces whose pod requests another MAC address than the VM's, or whose peer does. */
  readonly macTranslations?: readonly MacTranslation[] | undefined;
  readonly speedups?: "off" | "all" | undefined;
  readonly hasCdDrive?: true | undefined;
};

export type VmiFailureDetail =
  | { readonly code: "VmiMalformed" }
  | { readonly code: "AnnotationInvalid"; readonly annotation: string }
  | { readonly code: "NotStartedPaused" }
  | { readonly code: "Migrating" }
  | { readonly code: "NodeUnknown" };
export class VmiFailure extends Failure<VmiFailureDetail> {}

/**
 * Throws a {@link VmiFailure}.
 *
 * A VMI without Twinrun's annotations is refused. Otherwise a standby that lost them would boot from its copy of the
 * disk as an ordinary VM, causing a split brain.
 *
 * The VMI must start paused. Otherwise libvirt runs the guest as soon as QEMU starts (a standby would run once the
 * primary's state is loaded), and KubeVirt resumes a guest that it finds paused, even in the middle of a checkpoint.
 *
 * On a live migration target the domain is the source's and only a refusal has any effect. The migration is refused,
 * because no engine would ever release that QEMU's output.
 */
export function parseVmi(json: string): HookedVmi {
  const vmi = readJson(json);
  const annotations = readField(vmi, "metadata", "annotations");
  const guest = readField(annotations, vmiAnnotations.guest);
  if (typeof guest !== "string" || !GUEST_NAME_PATTERN.test(guest)) {
    const message = 'must name the VM in lower-case letters, digits, "-" and "." (at most 63)';
    throw invalidAnnotation(vmiAnnotations.guest, message, guest);
  }
  const given = readField(annotations, vmiAnnotations.startedAs);
  const startedAs = VMI_SHAPES.find((shape) => shape === given);
  if (startedAs === undefined) {
    throw invalidAnnotation(vmiAnnotations.startedAs, `must be ${VMI_SHAPES.join(" or ")}`, given);
  }
  if (readField(vmi, "spec", "startStrategy") !== "Paused") {
    const message =
      "a protected VMI needs spec.startStrategy: Paused, or KubeVirt resumes it during checkpoints; set it";
    throw new VmiFailure({ code: "NotStartedPaused" }, message);
  }
  const migration = readField(vmi, "status", "migrationState");
  if (migration !== undefined && migration !== null && !isFinished(migration)) {
    const message =
      "a VM that was started for Twinrun cannot be live-migrated; once it is unprotected, restart it first";
    throw new VmiFailure({ code: "Migrating" }, message);
  }
  const node = readField(vmi, "status", "nodeName");
  if (typeof node !== "string" || node === "") {
    throw new VmiFailure(
      { code: "NodeUnknown" },
      "the VMI has no status.nodeName: it has not been scheduled yet; try again",
    );
  }
  return {
    guest,
    node,
    startedAs,
    runningMachine: readRunningMachine(annotations),
    cpu: readPinnedCpu(annotations),
    tscFrequency: readTscFrequency(annotations),
    macTranslations: readMacTranslations(annotations),
    speedups: readSpeedups(annotations),
    hasCdDrive: readCdDrive(annotations),
  };
}

function readSpeedups(annotations: unknown): HookedVmi["speedups"] {
  const value = readField(annotations, vmiAnnotations.speedups) ?? "on";
  if (value === "on") {
    return undefined;
  }
  return value === "all" ? value : "off";
}

function readMacTranslations(annotations: unknown): readonly MacTranslation[] | undefined {
  const text = readField(annotations, vmiAnnotations.macTranslation);
  const translations = typeof text === "string" ? parseMacTranslations(text) : undefined;
  if (text !== undefined && translations === undefined) {
    throw invalidAnnotation(vmiAnnotations.macTranslation, "must list interfaces with four MAC addresses each", text);
  }
  return translations;
}

function readPinnedCpu(annotations: unknown): PinnedCpu | undefined {
  const text = readField(annotations, vmiAnnotations.cpu);
  const cpu = parsePinnedCpu(text);
  if (text !== undefined && cpu === undefined) {
    throw invalidAnnotation(vmiAnnotations.cpu, "must be a CPU model and its features, such as EPYC,+svm,-pku", text);
  }
  return cpu;
}

function readTscFrequency(annotations: unknown): number | undefined {
  const text = readField(annotations, vmiAnnotations.tscFrequency);
  const frequency = parseTscFrequency(text);
  if (text !== undefined && frequency === undefined) {
    throw invalidAnnotation(vmiAnnotations.tscFrequency, "must be a frequency in Hz", text);
  }
  return frequency;
}

function readRunningMachine(annotations: unknown): RunningMachine | undefined {
  const annotation = vmiAnnotations.runningMachine;
  const text = readField(annotations, annotation);
  try {
    return typeof text === "string" ? parseRunningMachine(text) : undefined;
  } catch (cause) {
    const message = `annotation ${annotation}: ${messageOf(cause)}`;
    throw new VmiFailure({ code: "AnnotationInvalid", annotation }, message, { cause });
  }
}

const isFinished = (migration: unknown): boolean =>
  ["completed", "failed"].some((field) => readField(migration, field) === true);

function readJson(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch (cause) {
    throw new VmiFailure({ code: "VmiMalformed" }, "the VMI is not valid JSON; is the caller a virt-launcher?", {
      cause,
    });
  }
}

function readField(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce(
    (at, name) => (typeof at === "object" && at !== null ? (at as Readonly<Record<string, unknown>>)[name] : undefined),
    value,
  );
}

function invalidAnnotation(annotation: string, message: string, found: unknown): VmiFailure {
  const seen = found === undefined ? "it is missing" : `it is ${JSON.stringify(found)}`;
  const remedy = "the operator writes it, so let a ProtectedVM create the VMI, or remove the hook from it";
  return new VmiFailure(
    { code: "AnnotationInvalid", annotation },
    `annotation ${annotation} ${message}; ${seen}: ${remedy}`,
  );
}

function readCdDrive(annotations: unknown): true | undefined {
  return readField(annotations, vmiAnnotations.cdDrive) !== undefined || undefined;
}
