/** What the deletion of a ProtectedVM leaves behind. The annotations are persistent, and have no effect before the deletion. */
import { z } from "zod";
import { atomicList, objectName, shortName, struct, text } from "./fields.ts";

/** On a ProtectedVM with a template: "true" turns the VM into a VirtualMachine with its disks. A running VM is restarted. */
export const CONVERT_ANNOTATION = "twinrun.dev/keep-vm";

/** On a ProtectedVM that adopts a VirtualMachine: "true" restarts a running VM once it is released. */
export const RESTART_ON_RELEASE_ANNOTATION = "twinrun.dev/restart-on-release";

/** "true" lifts the chart's deletion protection from the labelled object. It skips none of the operator's checks. */
export const ALLOW_DELETE_LABEL = "twinrun.dev/allow-delete";

/** Clients wait for this before they delete, because it shows that the operator has read the annotation. */
export const convertsTo = objectName().describe(
  `The VirtualMachine that takes over the VM's disks when the ProtectedVM is deleted. Present only with the annotation ${CONVERT_ANNOTATION}.`,
);

/** What the operator stores on that VirtualMachine until the conversion is complete. */
export const conversionRecord = z.object({
  guest: z.string(),
  /** The VMI of the kept side. */
  vmi: z.string().optional(),
  claims: z.array(z.string()),
  runStrategy: z.enum(["Halted", "Always", "RerunOnFailure"]),
});

export type ConversionRecord = z.output<typeof conversionRecord>;

export const claimHandover = struct({
  node: shortName().describe("The node of the new claims. The VM switches over to it if it runs on the other one."),
  claims: atomicList(
    struct({
      from: text(253).describe("The claim that the VirtualMachine names, which lacks all writes since the VM left it."),
      to: text(253).describe("The claim that it gets instead."),
    }),
    { max: 256 },
  ).describe("One item for each disk."),
}).describe(
  "The claims that an adopted VirtualMachine would get if the protection ended now. Present only if the VM has left that VirtualMachine's own.",
);
