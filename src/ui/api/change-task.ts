/**
 * A hardware change in progress on a protected VirtualMachine. Protection is removed for the change, so an annotation
 * on the VirtualMachine stores the request and the previous protection settings: anyone can resume after a tab is
 * closed.
 */
import { z } from "zod";
import type { ObjectMeta } from "../../api/object-meta.ts";

export const CHANGE_TASK_ANNOTATION = "twinrun.dev/change";

const stringMap = z.record(z.string(), z.string());

const changeTask = z.object({
  /** The fields of the form, see ui/core/hardware-change.ts. */
  fields: stringMap,
  /** True once the VirtualMachine has the new hardware, or the change was cancelled. */
  isChanged: z.boolean(),
  /** The ProtectedVM that is removed for the change. */
  protection: z.object({
    name: z.string(),
    uid: z.string(),
    labels: stringMap,
    annotations: stringMap,
    spec: z.record(z.string(), z.unknown()),
  }),
});

export type ChangeTask = z.output<typeof changeTask>;

/** Returns undefined for invalid input: anyone who can edit the VirtualMachine can write the annotation. */
export function findChangeTask({ metadata }: { readonly metadata: ObjectMeta }): ChangeTask | undefined {
  try {
    return changeTask.safeParse(JSON.parse(metadata.annotations?.[CHANGE_TASK_ANNOTATION] ?? "")).data;
  } catch {
    return undefined;
  }
}
