/** `pair`: the status and the override of the pair store. They run in its pod, and need no operator. */
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import type { PairStoreReport } from "../../../replication/core/pair-store-report.ts";
import { formatContent, listReplicaViews } from "../../core/content-text.ts";
import { formatObjectName } from "../../core/server-volumes.ts";
import { findPodOn } from "../../doctor/pod-command.ts";
import { confirm } from "../shell/confirm.ts";
import { kinds, listObjects, type Session, type Command } from "../shell/session.ts";
import { pickFlags } from "../shell/command.ts";
import { execPairCommand } from "../../doctor/quorum-commands.ts";
import { explainForceSole } from "../../core/server-recovery-plan.ts";

const PAIR_SUBCOMMANDS = ["status", "force-sole"] as const;

export const PAIR_COMMAND: Command = {
  summary: "show a server of the pair store, or let it continue alone",
  usage: "status|force-sole NODE",
  arguments: { min: 2, max: 2, first: PAIR_SUBCOMMANDS },
  flags: pickFlags("yes"),
  details: [
    "force-sole is for a store that waits for a server that is lost for good. Name the remaining one. If the other still " +
      "runs, the result is split brain. Both subcommands need permission for pods/exec in Twinrun's namespace.",
  ],
  examples: [
    { line: "pair status node-b", summary: "which server decides, the links and the witness, as JSON" },
    { line: "pair force-sole node-b", summary: "shows what may be lost, and asks you to type the node's name" },
  ],
  run: runPair,
};

async function runPair(session: Session): Promise<number> {
  const [subcommand, node = ""] = session.invocation.names;
  if (!PAIR_SUBCOMMANDS.some((each) => each === subcommand)) {
    throw usageError(`pair needs ${PAIR_SUBCOMMANDS.join(" or ")} before the node`);
  }
  const pod = await findPodOn(session, "pair-store", node);
  const status = await execPairCommand(session, pod, "status");
  if (subcommand === "status") {
    session.terminal.print([status.trimEnd()]);
    return 0;
  }
  const { standing, leader = "", peerNode = "the other server" } = JSON.parse(status) as PairStoreReport;
  if (standing !== "Waiting") {
    throw new CliFailure("Refused", `the store needs no override, because ${leader} decides (${standing})`);
  }
  const copies = (await listObjects<ProtectedVmView>(session, kinds.protectedVm)).flatMap((vm) =>
    listReplicaViews(vm)
      .filter((replica) => replica.node === node)
      .map(({ content }) => `${formatObjectName(vm)} on ${node}: ${formatContent(content)}.`),
  );
  await confirm(session, {
    explains: [
      ...copies,
      ...explainForceSole(node, peerNode),
      `If ${peerNode} still runs, the result is SPLIT BRAIN: clients see two VMs, and the writes of one are lost.`,
    ],
    asks: `Are you sure that ${peerNode} is off?`,
    word: node,
  });
  await execPairCommand(session, pod, "force-sole", "--confirm");
  session.terminal.print([`${node} decides alone; check the VMs with: kubectl twinrun status -A`]);
  return 0;
}
