/**
 * Hardware faults in the status of GuestPairs and ProtectedVMs.
 *
 * They are listed separately from `faults`, because an agent or operator of an earlier release rejects the entire
 * object for an unknown component, but ignores an unknown field.
 */
import { z } from "zod";
import { atomicList, shortName, struct, text, time } from "./fields.ts";

/** The first is the default. */
export const HARDWARE_POLICIES = ["Report", "Move"] as const;
export type HardwarePolicy = (typeof HARDWARE_POLICIES)[number];

/** Limit per node. */
export const HARDWARE_FAULTS_MAX = 16;

const hardwareFault = struct({
  node: shortName().describe("The node that the part belongs to."),
  part: text(253).describe("The part as KIND/NAME, with @SLOT where Linux knows the slot."),
  code: text(64)
    .regex(/^[A-Z][A-Za-z0-9]*$/, "a code in PascalCase")
    .describe("The machine-readable fault code."),
  predictsLoss: z
    .boolean("true or false")
    .describe("Whether the fault predicts the loss of the node or of its data. If not, it only needs attention."),
  message: text(1_024).describe("A human-readable description of the fault."),
  since: time().describe("When the fault began."),
  remedy: text(1_024).describe("The recommended user action."),
});

export type HardwareFault = z.output<typeof hardwareFault>;

export const hardwareFaultsOf = (nodesCount: number): z.ZodArray<typeof hardwareFault> =>
  atomicList(hardwareFault, { max: nodesCount * HARDWARE_FAULTS_MAX });
