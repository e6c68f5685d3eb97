/**
 * `recovery test` and `recovery start`: create a ProtectedVM from a recovery point in the local vault, and wait for the
 * result.
 */
import { API_VERSION } from "../../../api/custom-resource.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";
import { isValidAt, RECOVERY_REQUESTER_ANNOTATION } from "../../../api/recover-from.ts";
import type { Invocation } from "../shell/command.ts";
import { confirm } from "../shell/confirm.ts";
import { shouldWait, waitForVm } from "../shell/follow.ts";
import type { WaitStep } from "../../core/requests.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import {
  ANY_NODES,
  buildRecoveryConfirmation,
  encodeRecovery,
  evaluateRecoveryStart,
  evaluateTestRun,
  type RecoveryOperation,
} from "../../core/new-recovery.ts";
import { kinds, readNamespace, type Session, CLI_FIELD_MANAGER, readUsername } from "../shell/session.ts";
import { parsePlacement } from "./protect.ts";
import { usageError } from "../../../lib/cli-failure.ts";

type Draft = KubeObject & { readonly spec: Readonly<Record<string, unknown>> };

/** `guest`: NAME or NAMESPACE/NAME. Throws UsageWrong, or an InputFailure that names the field. */
export function draftRecovery(
  { texts }: Pick<Invocation, "texts">,
  {
    guest,
    namespace,
    operation,
  }: { readonly guest: string; readonly namespace: string; readonly operation: RecoveryOperation },
): Draft {
  const [nodes, selector] = [texts.get("nodes"), texts.get("selector")];
  const isPlaced = nodes !== undefined || selector !== undefined;
  const object = {
    apiVersion: API_VERSION,
    kind: "ProtectedVM",
    ...encodeRecovery({
      verb: operation,
      guest,
      namespace,
      name: texts.get("name"),
      mode: texts.get("mode") ?? "FaultTolerant",
      uid: texts.get("uid"),
      at: texts.get("at"),
      reason: texts.get("reason"),
      placement: isPlaced ? parsePlacement(nodes, selector) : ANY_NODES,
    }),
  };
  parseProtectedVm(object, "the ProtectedVM of this command line");
  const at = texts.get("at");
  if (at !== undefined && !isValidAt(at)) {
    throw usageError(`--at is ${at}, a day or time that does not exist`);
  }
  return object;
}

/** `invocation.names` excludes the subcommand. */
export async function testRecovery(session: Session): Promise<number> {
  const draft = await readDraft(session, "test");
  const uid = await create(session, draft);
  const { name, namespace = "" } = draft.metadata;
  if (!shouldWait(session) || session.invocation.switches.has("dry-run")) {
    return 0;
  }
  const remove = `kubectl delete pvm -n ${namespace} ${name}`;
  let result: WaitStep | undefined;
  try {
    const timeoutHint = `the test continues; stop it with: ${remove}`;
    const message = await waitForVm(session, {
      namespace,
      name,
      timeoutHint,
      decide: (vm) => (result = evaluateTestRun(vm)),
    });
    session.terminal.print([message]);
  } finally {
    // A test that is not over yet is left for the user to end.
    if (result !== undefined && result.tag !== "waiting") {
      await session.cluster.remove({ kind: kinds.protectedVm, namespace, name }, { uid });
    }
  }
  return 0;
}

export const startRecovery = (session: Session): Promise<number> => takeOver(session, "start");

/** Moves a guest that still runs at its source site, without data loss. */
export async function moveRecovery(session: Session): Promise<number> {
  if (session.invocation.texts.has("at")) {
    throw usageError("recovery move takes no --at: it always uses the VM's latest state");
  }
  return takeOver(session, "move");
}

async function takeOver(session: Session, operation: "start" | "move"): Promise<number> {
  const { invocation, terminal } = session;
  if (invocation.texts.get("reason") === undefined) {
    throw usageError(`recovery ${operation} needs --reason TEXT: the vault records who started the VM here, and why`);
  }
  const draft = await readDraft(session, operation);
  const { name, namespace = "" } = draft.metadata;
  const isDryRun = invocation.switches.has("dry-run");
  if (!isDryRun) {
    await confirm(session, buildRecoveryConfirmation(draft));
  }
  const annotations = { [RECOVERY_REQUESTER_ANNOTATION]: await readUsername(session) };
  await create(session, { ...draft, metadata: { ...draft.metadata, annotations } });
  if (shouldWait(session) && !isDryRun) {
    const timeoutHint = `it continues in the background; check with: kubectl twinrun describe ${name} -n ${namespace}`;
    terminal.print([await waitForVm(session, { namespace, name, timeoutHint, decide: evaluateRecoveryStart })]);
  }
  return 0;
}

async function readDraft(session: Session, operation: RecoveryOperation): Promise<Draft> {
  const [guest, ...more] = session.invocation.names;
  if (guest === undefined || more.length > 0) {
    throw usageError(`recovery ${operation} needs one GUEST: NAME, or NAMESPACE/NAME at its source site`);
  }
  return draftRecovery(session.invocation, { guest, namespace: await readNamespace(session), operation });
}

/** Returns the uid of the new ProtectedVM. */
async function create({ cluster, terminal, invocation, call }: Session, draft: Draft): Promise<string | undefined> {
  const dryRun = invocation.switches.has("dry-run");
  const { metadata } = await cluster.create<KubeObject>(draft, { ...call, fieldManager: CLI_FIELD_MANAGER, dryRun });
  if (dryRun) {
    terminal.print([encodeOutput(draft, "yaml")]);
    terminal.log("dry run: nothing was created");
  } else {
    terminal.log(`protectedvm.twinrun.dev/${draft.metadata.name} created`);
  }
  return metadata.uid;
}
