/**
 * An unfinished hardware change. Older consoles removed the protection for a change, and saved its settings in an annotation
 * on the VirtualMachine. This console only reads it, to protect such a VM again.
 */
import { z } from "zod";
import type { ObjectMeta } from "../../api/object-meta.ts";

export const CHANGE_TASK_ANNOTATION = "twinrun.dev/change";

const stringMap = z.record(z.string(), z.string());

const changeTask = z.object({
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
