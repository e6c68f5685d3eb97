/** Schemas for the power state of a VM in ProtectedVMs and GuestPairs. */
import { z } from "zod";
import { counter, oneOf, struct, text, time } from "./fields.ts";

/** Has no default, so that applying a manifest without it does not start a VM that a user has stopped. */
export const runState = oneOf(["Running", "Stopped", "Paused"]).describe(
  "The desired power state; absent means Running. Stopped: the guest OS is shut down, and powered off after the VM's " +
    "terminationGracePeriodSeconds. Paused: the VM keeps its memory and its protection, but does not execute. Even with " +
    "Running, a VM stays off if it was stopped through its VirtualMachine, or has shut down and its runStrategy does not restart it.",
);

export const runStrategy = oneOf(["Always", "RerunOnFailure", "Manual", "Once"]).describe(
  "What follows when the VM powers itself off. Always: it starts again. RerunOnFailure: it starts again after a panic or a power-off " +
    "by a watchdog device. Manual, Once: it stays off. Default: the runStrategy that the VirtualMachine had before it was protected, " +
    "and Manual for a template.",
);

const gracePeriodSeconds = counter()
  .optional()
  .describe("The time in seconds that the guest OS has to shut down before it is powered off.");

/** How `status.power.message` names a stop that neither the spec nor a restart has requested. Clients match these words. */
export const stopCauses = {
  guestOs: "because its guest OS shut down",
  virtualMachine: "through its VirtualMachine",
} as const;

export const powerStatus = struct({
  phase: oneOf(["Stopping", "Stopped", "Starting"]).describe("The progress of the stop or restart."),
  message: text(1_024).describe("Why the VM is stopped, or what the operation is waiting for."),
  gracePeriodSeconds,
  until: time()
    .optional()
    .describe("Only if a site shutdown has stopped the VM: when it starts again, unless its nodes reboot earlier."),
}).describe("Present from the beginning of an intended stop until the VM runs again, or has failed to start.");

const agentFields = {
  state: oneOf(["Running", "ShuttingDown", "Off"]).describe(
    "ShuttingDown: the end of the primary's VMI ends the VM, instead of causing a failover. Off: no engine or QEMU runs.",
  ),
  cycle: counter().describe("The number of starts after a stop. A replica that ended in another cycle starts again."),
};

export const sidePower = struct(agentFields).describe("The spec.power that the agent has applied.");

export const pairPower = struct({
  ...agentFields,
  since: time().optional().describe("When the state was requested; absent once the VM runs."),
  gracePeriodSeconds,
  stoppedBy: oneOf(["GuestOS", "VirtualMachine"])
    .optional()
    .describe("The origin of a stop that is not in the ProtectedVM's spec. It lasts until a start is requested."),
  paused: z.boolean("true or false").optional().describe("Whether it is the operator's task to resume the VM."),
  stoppedInstance: text(64).optional().describe("The VMI's uid in the last accepted stop request of KubeVirt."),
  virtualMachine: oneOf(["Halted", "Idle"])
    .optional()
    .describe("The last seen state of the adopted VirtualMachine. Idle: only a user's request would give it a VMI."),
}).describe("The VM's power state; absent if it was never stopped or paused.");

export type PairPower = z.output<typeof pairPower>;
export type PowerStatus = z.output<typeof powerStatus>;
