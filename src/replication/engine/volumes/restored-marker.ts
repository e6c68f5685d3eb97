/** The file VM@NODE.restored, by which an administrator accepts the present content of a replica; see restored-volumes.ts. */
import { join } from "node:path";
import type { ProgramSpec } from "../../../lib/flag-table.ts";
import type { EngineConfig } from "../../core/assignment.ts";

export const restoredPathOf = ({
  stateDirectory,
  guest,
  node,
}: Pick<EngineConfig, "guest" | "node" | "stateDirectory">): string =>
  join(stateDirectory, "generations", `${guest}@${node}.restored`);

export const ACCEPT_CONTENT_PROGRAM = {
  name: "twinrun accept-content",
  summary:
    "Declares the volumes of this host's replica Consistent. If it is the owner, it boots and can overwrite the other one.",
  flags: {
    vm: { value: "NAME", required: true, help: "the VM's name in its assignment" },
    node: { value: "NAME", required: true, help: "this host's name" },
    "state-directory": { value: "DIR", help: "the agent's stateDirectory (default /var/lib/twinrun)" },
  },
} as const satisfies ProgramSpec;
