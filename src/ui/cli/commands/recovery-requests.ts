/**
 * `recovery test` and `recovery start`: create a ProtectedVM from a recovery point in the local vault, and wait for the
 * result.
 */
import { API_VERSION } from "../../../api/custom-resource.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";
import { isValidAt, RECOVERY_ASKED_BY_ANNOTATION } from "../../../api/recover-from.ts";
import { type Invocation } from "../shell/command-line.ts";
import { confirm } from "../shell/confirm.ts";
import { isToWait, waitForVm } from "../shell/follow.ts";
import { type WaitStep } from "../../core/requests.ts";
import { type KubeObject } from "../../../platform/kube/kube-object.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import {
  ANY_NODES,
  askTakeover,
  encodeRecovery,
  judgeTakeover,
  judgeTestRun,
  type RecoveryDeed,
} from "../../core/new-recovery.ts";
import { kinds, readNamespace, type Session } from "../shell/session.ts";
import { parsePlacement } from "./protection-draft.ts";
import { CLI_FIELD_MANAGER, readOwnName } from "./run-changes.ts";
import { usageWrong } from "../../../lib/cli-failure.ts";

type Draft = KubeObject & { readonly spec: Readonly<Record<string, unknown>> };

/** `guest`: NAME or NAMESPACE/NAME. Throws UsageWrong, or an InputFailure that names the field. */
export function draftRecovery(
  { texts }: Pick<Invocation, "texts">,
  { guest, namespace, verb }: { readonly guest: string; readonly namespace: string; readonly verb: RecoveryDeed },
): Draft {
  const [nodes, selector] = [texts.get("nodes"), texts.get("selector")];
  const isPlaced = nodes !== undefined || selector !== undefined;
  const object = {
    apiVersion: API_VERSION,
    kind: "ProtectedVM",
    ...encodeRecovery({
      verb,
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
    throw usageWrong(`--at is ${at}, a day or time that does not exist`);
  }
  return object;
}

/** `invocation.names` excludes the subcommand. */
export async function testRecovery(session: Session): Promise<number> {
  const draft = await readDraft(session, "test");
  const uid = await create(session, draft);
  const { name, namespace = "" } = draft.metadata;
  if (!isToWait(session) || session.invocation.switches.has("dry-run")) {
    return 0;
  }
  const remove = `kubectl delete pvm -n ${namespace} ${name}`;
  let result: WaitStep | undefined;
  try {
    const stays = `the test continues; stop it with: ${remove}`;
    const says = await waitForVm(session, { namespace, name, stays, decide: (vm) => (result = judgeTestRun(vm)) });
    session.terminal.print([says]);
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
    throw usageWrong("recovery move takes no --at: it always uses the VM's latest state");
  }
  return takeOver(session, "move");
}

async function takeOver(session: Session, verb: "start" | "move"): Promise<number> {
  const { invocation, terminal } = session;
  if (invocation.texts.get("reason") === undefined) {
    throw usageWrong(`recovery ${verb} needs --reason TEXT: the vault records who started the VM here, and why`);
  }
  const draft = await readDraft(session, verb);
  const { name, namespace = "" } = draft.metadata;
  const isDry = invocation.switches.has("dry-run");
  if (!isDry) {
    await confirm(session, askTakeover(draft));
  }
  const annotations = { [RECOVERY_ASKED_BY_ANNOTATION]: await readOwnName(session) };
  await create(session, { ...draft, metadata: { ...draft.metadata, annotations } });
  if (isToWait(session) && !isDry) {
    const stays = `it continues in the background; check with: kubectl twinrun describe ${name} -n ${namespace}`;
    terminal.print([await waitForVm(session, { namespace, name, stays, decide: judgeTakeover })]);
  }
  return 0;
}

async function readDraft(session: Session, verb: RecoveryDeed): Promise<Draft> {
  const [guest, ...more] = session.invocation.names;
  if (guest === undefined || more.length > 0) {
    throw usageWrong(`recovery ${verb} needs one GUEST: NAME, or NAMESPACE/NAME at its source site`);
  }
  return draftRecovery(session.invocation, { guest, namespace: await readNamespace(session), verb });
}

/** Returns the uid of the new ProtectedVM. */
async function create({ cluster, terminal, invocation, call }: Session, draft: Draft): Promise<string | undefined> {
  const dryRun = invocation.switches.has("dry-run");
  const { metadata } = await cluster.create<KubeObject>(draft, { ...call, fieldManager: CLI_FIELD_MANAGER, dryRun });
  if (dryRun) {
    terminal.print([encodeOutput(draft, "yaml")]);
    terminal.say("dry run: nothing was created");
  } else {
    terminal.say(`protectedvm.twinrun.dev/${draft.metadata.name} created`);
  }
  return metadata.uid;
}
