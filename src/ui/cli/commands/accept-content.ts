/** `accept-content`: an override that changes a node's own state, and so runs in its agent's pod. It needs no operator. */
import { findVmCondition } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { explainContents, listReplicaViews } from "../../core/content-text.ts";
import { execInPod, findPodOn } from "../../doctor/pod-command.ts";
import { confirm } from "../shell/confirm.ts";
import { type Session, type Command, readNamedVm } from "../shell/session.ts";
import { pickFlags } from "../shell/command.ts";

export const ACCEPT_CONTENT_COMMAND: Command = {
  summary: "declare a replica's volumes good, after you have restored them by hand",
  usage: "NAME NODE",
  arguments: { min: 2, max: 2, completes: "protectedVm" },
  flags: pickFlags("yes"),
  details: [
    "The replica on that node then counts as Consistent. If it is the owner, the VM boots from it. The command is refused " +
      "while the VM runs, and needs permission for pods/exec in Twinrun's namespace.",
  ],
  examples: [{ line: "accept-content web node-a", summary: "shows both replicas, and asks you to type the VM's name" }],
  run: runAcceptContent,
};

async function runAcceptContent(session: Session): Promise<number> {
  const [name = "", node = ""] = session.invocation.names;
  const vm = await readNamedVm(session);
  const nodes = listReplicaViews(vm).map((replica) => replica.node);
  const guest = vm.status?.guest;
  if (guest === undefined || !nodes.includes(node)) {
    throw usageError(
      `${name} has no replica on ${node}; it has ${nodes.length === 0 ? "none" : `them on ${nodes.join(", ")}`}`,
    );
  }
  if (findVmCondition(vm, "Running")?.status === "True") {
    // The request would stay on the node, and accept whatever the volumes contain at some later start.
    throw new CliFailure("Refused", `${name} is running, so the content of its primary counts: stop it first`);
  }
  const pod = await findPodOn(session, "agent", node);
  await confirm(session, {
    explains: [
      ...explainContents(vm),
      `Whatever the volumes on ${node} contain now counts as Consistent.`,
      "If that replica is the owner, the VM boots from them, and they can OVERWRITE the other replica.",
    ],
    asks: `Accept the content of ${name} on ${node}?`,
    word: name,
  });
  const command = ["node", "src/main/accept-content.ts", `--vm=${guest}`, `--node=${node}`];
  session.terminal.print([(await execInPod(session, pod, "agent", command)).trimEnd()]);
  return 0;
}
