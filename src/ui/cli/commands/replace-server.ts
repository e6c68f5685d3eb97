/** `replace-server NODE`: shows the plan, and performs its steps until the old server is gone. */
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { isPeerName } from "../../../platform/net/peer-identity.ts";
import { readReplacementOffer, runReplacementStep } from "../../console/replacement-steps.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitUntil } from "../shell/follow.ts";
import { type Session, CLI_FIELD_MANAGER, readUsername, type Command } from "../shell/session.ts";
import { pickFlags, SHARED_FLAGS } from "../shell/command.ts";

const FLAGS = {
  to: { ...SHARED_FLAGS.to, help: "the name of the new server (default: the same)" },
  reason: {
    ...SHARED_FLAGS.reason,
    help: "declare the server lost, and recover its VMs first; overrides record this text",
  },
  "restore-labels": { help: "only give the new server, which has joined, the labels of the old one" },
  "dry-run": { help: "only run the checks, and print what would be done" },
  ...pickFlags("yes", "wait", "timeout"),
} as const;

export const REPLACE_SERVER_COMMAND: Command = {
  summary: "remove a working or lost server, and bring back the VMs of a lost one",
  usage: "NODE",
  arguments: { min: 1, max: 1, completes: "node" },
  flags: FLAGS,
  waits: { isDefault: true, until: "the old server is removed", timeoutMs: 3_600_000 },
  details: [
    "Checks that each VM has a current copy on another node, and shows what it will do. A working server is evacuated, and " +
      "you are asked to power it off. The command then revokes its certificates, and deletes its Node and the local volumes " +
      "of its replicas. It replaces the server's member of the quorum's etcd, and stores its labels for --restore-labels. " +
      "With --to, it also renames the server in each spec.placement.",
    "With --reason, the server must be down. The command also shows the state of the quorum, the age of each VM's remaining " +
      "copy, and what an override would lose. After one confirmation it overrides a pair store that waits, and starts the " +
      "VMs that need it, with an override where the quorum does not agree. See docs/troubleshooting/server-failed.md.",
    "Repeat the command after an interruption or --no-wait. It needs administrator access.",
  ],
  examples: [
    { line: "replace-server node-b", summary: "make way for a new server of the same name" },
    { line: 'replace-server node-a --reason "node-a is destroyed"', summary: "also bring its VMs back" },
    { line: "replace-server node-b --restore-labels", summary: "when the new node-b has joined" },
    { line: "replace-server node-b --to node-c --dry-run", summary: "show what a change to node-c would do" },
  ],
  run: runReplaceServer,
};

const TIMEOUT_HINT = "repeat the command to continue";

async function runReplaceServer(session: Session<typeof FLAGS>): Promise<number> {
  const { invocation, terminal } = session;
  const names = { name: invocation.names[0] ?? "", to: invocation.texts.get("to") };
  if (names.to !== undefined && !isPeerName(names.to)) {
    throw usageError('--to must be the name of a node: a-z, 0-9, "-" and "."');
  }
  const [reason, restoresLabels] = [
    invocation.texts.get("reason")?.slice(0, 1_024),
    invocation.switches.has("restore-labels"),
  ];
  if (reason !== undefined && restoresLabels) {
    throw usageError("--restore-labels is for a server that has been replaced: omit --reason");
  }
  const context = { ...session, fieldManager: CLI_FIELD_MANAGER };
  const offer = await readReplacementOffer(context, { ...names, reason, restoresLabels });
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  if (invocation.switches.has("dry-run")) {
    terminal.print(offer.confirmation.explains);
    return 0;
  }
  await confirm(session, offer.confirmation);
  const by = await readUsername(session);
  let { basis } = offer;
  const poll = async () => {
    const step = await runReplacementStep(context, names, basis, by);
    basis = step.basis;
    step.done.forEach((line) => terminal.log(line));
    return step.tag === "waiting" && !shouldWait(session)
      ? ({ tag: "done", message: `${step.message}; ${TIMEOUT_HINT}` } as const)
      : step;
  };
  terminal.print([await waitUntil(session, { timeoutHint: TIMEOUT_HINT, poll })]);
  return 0;
}
