/** `replace-server NODE`: shows the plan, and performs its steps until the old server is gone. */
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { isPeerName } from "../../../platform/net/peer-identity.ts";
import { readReplacementOffer, runReplacementStep } from "../../console/replacement-steps.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitUntil } from "../shell/follow.ts";
import type { Session } from "../shell/session.ts";
import { CLI_FIELD_MANAGER, readUsername } from "./run-changes.ts";

const TIMEOUT_HINT = "repeat the command to continue";

export async function runReplaceServer(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const names = { name: invocation.names[0] ?? "", to: invocation.texts.get("to") };
  if (names.to !== undefined && !isPeerName(names.to)) {
    throw usageError('--to must be the name of a node: a-z, 0-9, "-" and "."');
  }
  const context = { ...session, fieldManager: CLI_FIELD_MANAGER };
  const offer = await readReplacementOffer(context, names);
  if (offer.tag === "refused") {
    throw new CliFailure("Refused", offer.message);
  }
  if (invocation.switches.has("dry-run")) {
    terminal.print(offer.confirmation.explains);
    return 0;
  }
  await confirm(session, offer.confirmation);
  const by = await readUsername(session);
  const poll = async () => {
    const step = await runReplacementStep(context, names, offer.basis, by);
    step.done.forEach((line) => terminal.log(line));
    return step.tag === "waiting" && !shouldWait(session)
      ? ({ tag: "done", message: `${step.message}; ${TIMEOUT_HINT}` } as const)
      : step;
  };
  terminal.print([await waitUntil(session, { timeoutHint: TIMEOUT_HINT, poll })]);
  return 0;
}
