/** Schemas of a switchover that did not end with the running VM on its target. */
import { z } from "zod";
import { counter, oneOf, struct, text, time } from "./fields.ts";

const fields = {
  outcome: oneOf(["Aborted", "Rebooted"]).describe(
    "Aborted: the VM continued where it was. Rebooted: the VM lost its memory, and booted from its disks.",
  ),
  at: time().describe("When the switchover failed."),
  term: counter().describe("The term in which the VM continued or booted."),
  message: text(1_024).describe("What happened."),
};

export const sideSwitchoverFailure = struct({
  ...fields,
  rolesTerm: counter().describe("The value of spec.roles.term at that time, which identifies the request."),
  count: counter().describe("The number of failed switchovers in this term."),
}).describe("The last switchover that failed on this replica.");

export type SideSwitchoverFailure = z.output<typeof sideSwitchoverFailure>;

export const switchoverFailure = struct({
  ...fields,
  pausesPlannedWork: z
    .boolean("true or false")
    .describe("Whether automatic switchovers, renewals and agent upgrades of all VMs wait for `faults clear`."),
}).describe("The last switchover that failed.");

export type SwitchoverFailure = z.output<typeof switchoverFailure>;
