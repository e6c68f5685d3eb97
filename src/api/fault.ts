/**
 * Fault records in the status of GuestPairs (an agent's observations) and ProtectedVMs (the resulting state).
 *
 * A component is a part of a side of the guest: `host`, `agent`, `engine`, `qemu`, `devices`, `memory`, `disk/NAME`, `link/NAME`,
 * `uplink/NAME`.
 */
import type { z } from "zod";
import { counter, oneOf, atomicList, shortName, struct, text, time } from "./fields.ts";

/** Begins the name of a failed uplink that is the VM's own port on the host. No interface has a colon in its name. */
export const LOST_PORT_PREFIX = "port:";

const COMPONENT_PATTERN = /^(host|agent|engine|qemu|devices|memory|(disk|link|uplink)\/[^\s]+)$/;

const commonFields = {
  node: shortName().describe("The node that the component belongs to."),
  component: text(300, "a component such as host or disk/NAME")
    .regex(COMPONENT_PATTERN, "host, agent, engine, qemu, devices, memory, disk/NAME, link/NAME or uplink/NAME")
    .describe("What failed: host, agent, engine, qemu, devices, memory, disk/NAME, link/NAME or uplink/NAME."),
  code: text(64)
    .regex(/^[A-Z][A-Za-z0-9]*$/, "a code in PascalCase")
    .describe("The machine-readable fault code."),
  message: text(1_024).describe("A human-readable description of the fault."),
  firstAt: time().describe("When the fault was seen for the first time."),
  lastAt: time().describe("When the fault was seen last."),
  count: counter().describe("How often the fault was seen."),
  repairedAt: time()
    .optional()
    .describe("When the component worked again after the fault; absent while it does not work."),
  incidents: atomicList(time(), { max: 16 }).describe(
    "When the fault put the component out of service, within the last hour.",
  ),
  done: text(1_024).describe("The action that Twinrun takes."),
  remedy: text(1_024).describe("The recommended user action."),
};

/** A fault as one agent has seen it. */
export const observedFault = struct({
  ...commonFields,
  state: oneOf(["OutOfService", "InService"]).describe("Whether the component works, as far as this agent knows."),
});

export type ObservedFault = z.output<typeof observedFault>;

const FAULT_STATES = ["Isolated", "OutOfService", "InService"] as const;

/** A fault in a ProtectedVM's status: what the agents have seen, and whether the operator isolates the component. */
export const fault = struct({
  ...commonFields,
  state: oneOf(FAULT_STATES).describe(
    "OutOfService: the component does not work. InService: it works again. Isolated: it failed repeatedly, and " +
      "is not used for a new replica until a user clears it (kubectl twinrun faults clear).",
  ),
  clearedAt: time().optional().describe("When a user last cleared the component; earlier faults no longer count."),
});

export type FaultStatus = z.output<typeof fault>;

/** Returns undefined if the value is not a fault record of this version. */
export function parseObservedFault(value: unknown): ObservedFault | undefined {
  const parsed = observedFault.safeParse(value);
  return parsed.success ? parsed.data : undefined;
}
