/** Schemas for machine pinning: what an agent reports of its QEMU's hardware, and what the operator stores in the GuestPair. */
import { z } from "zod";
import { isJson, type Json, parseJsonObject, readPath, readText } from "../lib/json-merge.ts";
import { struct, text } from "./fields.ts";
import { optionalText } from "./note-fields.ts";
import { RUNNING_MACHINE_TEXT_MAX } from "./running-machine.ts";
import type { Unchecked, InstanceTemplate } from "./kube-types.ts";

export const machineReport = struct({
  digest: text(64).optional().describe("A hash of the description. Replicas with the same hardware have the same one."),
  description: text(RUNNING_MACHINE_TEXT_MAX)
    .optional()
    .describe("The CPU and devices. Only the primary reports them, and only until the operator has stored them."),
  problem: text(1_024).optional().describe("Why the hardware cannot be described."),
}).describe("The virtual hardware of this replica's QEMU; absent without a QEMU that libvirt has started.");

export type MachineReport = z.output<typeof machineReport>;

/** On a GuestPair: a {@link MachinePin} as JSON. It is not in the notes, which are parsed far more often. */
export const PIN_ANNOTATION = "twinrun.dev/pinned-machine";

/** A part of a VMI template. */
export type PinnedTemplate = Unchecked<{ labels: Json; annotations: Json }> & Pick<InstanceTemplate, "spec">;

/** The state of cluster/core/sides/edit-rollback.ts. */
export const editFallback = z.object({
  /** The pod settings with which both replicas have last started. One replica suffices for the labels. */
  pod: z.custom<PinnedTemplate>(isJson),
  /** The pinned template of the previous run, until the VM runs again. */
  template: z.custom<PinnedTemplate>(isJson).optional(),
  /** A hash of the edit, to which the fields below refer. */
  digest: optionalText,
  /** The UIDs of the VMIs that existed when it was made, rolled back or tried again. */
  olderVmis: z.array(z.string()).optional(),
  failingSince: optionalText,
  /** Why it is rolled back. */
  failure: optionalText,
  /** The rollback includes the labels. */
  restoresLabels: z.literal(true).optional(),
  /** How often it was tried again, because a replica failed without it too. */
  retriesCount: z.number().optional(),
  /** The power cycle whose start is given up. */
  abortedCycle: z.number().optional(),
});

export type EditFallback = z.output<typeof editFallback>;

export type MachinePin = {
  /** The VMI template from which the VM was started; see cluster/core/guest/pinned-template.ts. */
  readonly template?: PinnedTemplate | undefined;
  /** The VM already ran when the template was stored, so the template may have been edited since the start. */
  readonly isAssumed?: true | undefined;
  /** The VM has run since it was last stopped. */
  readonly hasRun?: true | undefined;
  /** The digest and the description that the primary reported; see running-machine.ts. */
  readonly digest?: string | undefined;
  readonly description?: string | undefined;
  /** Unlike the other fields, it outlasts a stop. */
  readonly fallback?: EditFallback | undefined;
};

/** Empty if the annotation is missing or corrupt. */
export function parsePin(annotations: Readonly<Record<string, string>> | undefined): MachinePin {
  const parsed = parseJsonObject(annotations?.[PIN_ANNOTATION]);
  const { template, fallback } = parsed;
  return {
    template: isJson(template) ? template : undefined,
    isAssumed: readPath(parsed, "isAssumed") === true || undefined,
    hasRun: readPath(parsed, "hasRun") === true || undefined,
    digest: readText(parsed, "digest"),
    description: readText(parsed, "description"),
    fallback: isJson(fallback) ? editFallback.safeParse(fallback).data : undefined,
  };
}
