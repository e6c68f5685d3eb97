/** `pair` and `accept-content`: overrides that change a node's own state, and so run in its pods. They need no operator. */
import type { PodView } from "../../../cluster/core/objects/pod-views.ts";
import { findVmCondition, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import type { PairStoreReport } from "../../../replication/core/pair-store-report.ts";
import { explainContents, formatContent, listReplicaViews } from "../../core/content-text.ts";
import { formatObjectName } from "../../core/server-volumes.ts";
import { execInPod, listComponentPods } from "../../doctor/pod-command.ts";
import { confirm } from "../shell/confirm.ts";
import { PAIR_SUBCOMMANDS } from "../shell/server-commands.ts";
import { kinds, listObjects, readNamespace, readVm, type Session } from "../shell/session.ts";

async function findPodOn(session: Session, component: string, node: string): Promise<PodView> {
  const running = (await listComponentPods(session, component)).filter(({ status }) => status?.phase === "Running");
  const pod = running.find(({ spec }) => spec?.nodeName === node);
  if (pod === undefined) {
    const nodes = running.flatMap(({ spec }) => spec?.nodeName ?? []).join(", ");
    const others = nodes === "" ? `namespace ${session.systemNamespace} has none` : `there is one on ${nodes}`;
    throw new CliFailure("Failed", `no ${component} pod runs on ${node}; ${others}`);
  }
  return pod;
}

export async function runPair(session: Session): Promise<number> {
  const [subcommand, node = ""] = session.invocation.names;
  if (!PAIR_SUBCOMMANDS.some((each) => each === subcommand)) {
    throw usageError(`pair needs ${PAIR_SUBCOMMANDS.join(" or ")} before the node`);
  }
  const pod = await findPodOn(session, "pair-store", node);
  const exec = (...args: readonly string[]): Promise<string> =>
    execInPod(session, pod, "quorum", ["node", "src/main/pair.ts", ...args, "--directory=/var/lib/twinrun-pair"]);
  const status = await exec("status");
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
      `${node} decides alone, without ${peerNode} and without the witness.`,
      `Decisions that ${peerNode} has made alone are lost, so a VM may continue from outdated disks.`,
      `If ${peerNode} still runs, the result is SPLIT BRAIN: clients see two VMs, and the writes of one are lost.`,
    ],
    asks: `Are you sure that ${peerNode} is off?`,
    word: node,
  });
  await exec("force-sole", "--confirm");
  session.terminal.print([`${node} decides alone; check the VMs with: kubectl twinrun status -A`]);
  return 0;
}

export async function runAcceptContent(session: Session): Promise<number> {
  const [name = "", node = ""] = session.invocation.names;
  const vm = await readVm(session, await readNamespace(session), name);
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
