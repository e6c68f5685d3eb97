/**
 * A part of a server that is not well, as it stands in the status of GuestPairs and of ProtectedVMs.
 *
 * Such faults have a list of their own beside `faults`. An agent or operator of an earlier release refuses a whole object for one
 * component that it does not know, and passes over a field that it does not know.
 */
import { z } from "zod";
import { sequence, shortName, struct, text, time } from "./fields.ts";

/** The first is the default. */
export const HARDWARE_POLICIES = ["Report", "Move"] as const;
export type HardwarePolicy = (typeof HARDWARE_POLICIES)[number];

/** Of one node. */
export const HARDWARE_FAULTS_MAX = 16;

const hardwareFault = struct({
  node: shortName().describe("The node that the part belongs to."),
  part: text(253).describe("The part as KIND/NAME, with @SLOT where Linux knows the slot."),
  code: text(64)
    .regex(/^[A-Z][A-Za-z0-9]*$/, "a code in PascalCase")
    .describe("What is wrong, for programs."),
  predictsLoss: z
    .boolean("true or false")
    .describe("Whether the fault predicts the loss of the node or of its data. If not, it only needs a person."),
  message: text(1_024).describe("What was seen, for people."),
  since: time().describe("When the fault began."),
  remedy: text(1_024).describe("What a person should do."),
});

export type HardwareFault = z.output<typeof hardwareFault>;

export const hardwareFaultsOf = (nodesCount: number): z.ZodArray<typeof hardwareFault> =>
  sequence(hardwareFault, { max: nodesCount * HARDWARE_FAULTS_MAX });
