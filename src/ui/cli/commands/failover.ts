/** `failover`: a failover on request, or an override of the quorum. */
import { offerFailover } from "../../core/confirmations.ts";
import {
  buildForceOwnerConfirmation,
  findOwnerBlocker,
  listOwnerCandidates,
  resolveOwnerChoice,
} from "../../core/owner-confirmation.ts";
import { listReplicaViews } from "../../core/content-text.ts";
import { confirm } from "../shell/confirm.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { type Session, readNamedVm, readUsername, type Command } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { sendRequest } from "./submit-change.ts";
import { ONE_VM, pickFlags } from "../shell/command.ts";

const FLAGS = {
  ...pickFlags("yes"),
  "force-owner": { value: "NODE", help: "make this node the VM's owner, overriding the quorum", completes: "node" },
  ...pickFlags("retired", "reason"),
  "i-know-the-other-side-is-down": {
    help: "confirm that the other replica is not running the VM and will not start it, whatever the cluster reports",
  },
  ...pickFlags("wait", "timeout"),
} as const;

export const FAILOVER_COMMAND: Command = {
  summary: "fail a VM over as after a fault, or start it after its server is lost",
  usage: "NAME",
  arguments: ONE_VM,
  flags: FLAGS,
  waits: { isDefault: true, until: "the failover is complete", timeoutMs: 5 * 60_000 },
  details: [
    "Use it for drills, or for a primary that is degraded but still running. The primary's QEMU is killed, and the standby " +
      "resumes from the last acknowledged checkpoint. Use switchover if the primary still works.",
    "Use --force-owner as a last resort, when a server, a site or the quorum is permanently lost and the VM cannot start. " +
      "See docs/troubleshooting/server-failed.md. " +
      "The node becomes the VM's owner: it resumes from the state that it has, or boots the VM from its " +
      "disks. If the other replica also runs the VM, the result is split brain. The command is therefore refused while " +
      "the other replica's node or agent is up, unless both agents report a conflict, or you add " +
      "--i-know-the-other-side-is-down. The user, time " +
      "and reason are stored in the quorum's record, in the annotation twinrun.dev/last-override, in an event and in the " +
      "agent's log.",
    "A replica whose content is Empty or Inconsistent is refused. With --retired, the VM boots from the former replica " +
      "that this retired volume belongs to. Volumes that may have newer writes are retired, not overwritten.",
    "--force-owner also resumes a VM that is stuck in the Switch phase of live protection. Name the " +
      "source node to resume it there unprotected, or the target node to resume it there.",
  ],
  examples: [
    { line: "failover web", summary: "asks you to type the name first" },
    {
      line: 'failover web --force-owner node-b --reason "node-a is destroyed"',
      summary: "node-a is permanently lost; asks you to type the name first",
    },
  ],
  run: runFailover,
};

async function runFailover(session: Session<typeof FLAGS>): Promise<number> {
  const vm = await readNamedVm(session);
  const owner = session.invocation.texts.get("force-owner");
  if (owner === undefined && session.invocation.texts.has("retired")) {
    throw usageError("--retired needs --force-owner with the volume's node");
  }
  return owner === undefined ? failOver(session, vm) : overrideQuorum(session, vm, owner);
}

async function failOver(session: Session, vm: ProtectedVmView): Promise<number> {
  const offer = offerFailover(vm);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  await confirm(session, offer.confirmation);
  return sendRequest(session, vm, offer.request);
}

/** Refuses what the operator would refuse anyway, before the user is asked. The operator checks again. */
async function overrideQuorum(session: Session<typeof FLAGS>, vm: ProtectedVmView, node: string): Promise<number> {
  const { invocation } = session;
  const why = invocation.texts.get("reason");
  const nodes = listOwnerCandidates(vm);
  if (why === undefined) {
    throw usageError("--force-owner needs --reason: it is stored in the VM's record");
  }
  // An unreachable side may be missing from the list; the operator checks that case.
  if (listReplicaViews(vm).length > 1 && !nodes.includes(node)) {
    throw usageError(`--force-owner must be a node of one of its replicas (${nodes.join(", ")}), not ${node}`);
  }
  const choice = resolveOwnerChoice(vm, { node, retired: invocation.texts.get("retired") });
  const blocker = findOwnerBlocker(vm, choice);
  if (blocker !== undefined) {
    throw new CliFailure("Refused", blocker);
  }
  await confirm(session, buildForceOwnerConfirmation(vm, choice));
  const isCertain = invocation.switches.has("i-know-the-other-side-is-down");
  const who = await readUsername(session);
  const override = { ...choice, who, why: why.slice(0, 1_024), at: new Date().toISOString(), isCertain };
  return sendRequest(session, vm, { tag: "override", override });
}
