/**
 * A change of a protected VirtualMachine's hardware that is under way. Its protection ends for it, so the VirtualMachine keeps what
 * was asked for and how it was protected, in an annotation: anybody can go on after a closed tab.
 */
import { z } from "zod";

export const CHANGE_TASK_ANNOTATION = "twinrun.dev/change";

const texts = z.record(z.string(), z.string());

const changeTask = z.object({
  /** The fields of the form, see ui/core/hardware-change.ts. */
  fields: texts,
  /** Whether the VirtualMachine has the new hardware, or the change was given up. */
  isChanged: z.boolean(),
  /** The ProtectedVM that ends. */
  protection: z.object({
    name: z.string(),
    uid: z.string(),
    labels: texts,
    annotations: texts,
    spec: z.record(z.string(), z.unknown()),
  }),
});

export type ChangeTask = z.output<typeof changeTask>;

/** Undefined for anything else: whoever may change the VirtualMachine may write there. */
export function parseChangeTask(text: string | undefined): ChangeTask | undefined {
  try {
    return changeTask.safeParse(JSON.parse(text ?? "")).data;
  } catch {
    return undefined;
  }
}
