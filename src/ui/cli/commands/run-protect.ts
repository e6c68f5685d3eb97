/** `protect`: runs the checks, then creates the ProtectedVM. */
import { machineNameOf } from "../../../api/recover-from.ts";
import { examineDraft } from "../../doctor/examine.ts";
import { type ClusterFacts } from "../../doctor/core/facts.ts";
import { type FindingGroup, writeFinding } from "../../doctor/core/findings.ts";
import { isToWait } from "../shell/follow.ts";
import { RESTART_CHECK } from "../../doctor/core/live-checks.ts";
import { type ShownVirtualMachine } from "../../../cluster/core/objects/object-views.ts";
import { listFitNodes } from "../../doctor/core/node-checks.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { amendProtection } from "./protection-again.ts";
import { parseDraft } from "./protection-draft.ts";
import { listRemedies, waitForReady } from "./protection-wait.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { readClusterFacts } from "../../doctor/read-facts.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { ask, findObject, kinds, listObjects, readNamespace, type Session } from "../shell/session.ts";
import { CliFailure, usageWrong } from "../../../lib/cli-failure.ts";

export async function runProtect(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const namespace = await readNamespace(session);
  const existing = await findProtection(session, namespace);
  if (existing !== undefined) {
    await amendProtection(session, existing);
  }
  const name = existing?.metadata.name ?? (await createProtection(session, namespace));
  if (invocation.switches.has("dry-run")) {
    terminal.say("dry run: nothing was created");
  } else if (isToWait(session)) {
    terminal.print([await waitForReady(session, { namespace, name })]);
  } else {
    terminal.say(`follow it with: kubectl twinrun status -n ${namespace} ${name} --watch`);
  }
  return 0;
}

/** Returns the name of the new ProtectedVM. */
async function createProtection(session: Session, namespace: string): Promise<string> {
  const { invocation, cluster, terminal, call } = session;
  const facts = await readClusterFacts(session, { readsSecrets: false });
  assertPlacement(session, facts);
  const draft = parseDraft(invocation, namespace);
  const isDry = invocation.switches.has("dry-run");
  const { name } = draft.object.metadata;
  await assertVirtualMachine(session, namespace);
  const groups = await examineDraft(session, facts, draft.vm);
  showGroups(session, groups);
  assertMended(session, groups);
  await cluster.create(draft.object, { ...call, fieldManager: CLI_FIELD_MANAGER, dryRun: isDry });
  terminal.print([isDry ? encodeOutput(draft.object, "yaml") : `protectedvm.twinrun.dev/${name} created`]);
  return name;
}

/** The restart is offered only if it would fix everything. */
function assertMended({ invocation }: Session, groups: readonly FindingGroup[]): void {
  const failures = groups.flatMap(({ findings }) => findings).filter(({ level }) => level === "failure");
  if (failures.length > 0 && !invocation.switches.has("force")) {
    const remedies = failures.every(({ check }) => check === RESTART_CHECK) ? listRemedies(invocation) : [];
    const says = `nothing was created: ${failures.length} to fix first (--force creates it anyway)`;
    throw new CliFailure("Refused", [says, ...remedies].join("\n"));
  }
}

function showGroups({ terminal }: Session, groups: readonly FindingGroup[]): void {
  const shown = groups.flatMap(({ findings }) => findings).filter(({ level }) => level !== "ok" && level !== "unknown");
  for (const line of shown.flatMap((finding) => writeFinding(finding, terminal.saysPaint))) {
    terminal.say(line);
  }
}

/** If no nodes are given, the error lists the eligible ones. */
function assertPlacement({ invocation: { texts } }: Session, facts: ClusterFacts): void {
  if (!texts.has("nodes") && !texts.has("selector")) {
    const fit = listFitNodes(facts).map(({ metadata }) => metadata.name);
    const advice =
      fit.length < 2 ? "kubectl twinrun doctor shows why nodes are not eligible" : `eligible nodes: ${fit.join(", ")}`;
    throw usageWrong(`protect needs --nodes A,B or --selector KEY=VALUE; ${advice}`);
  }
}

async function assertVirtualMachine(session: Session, namespace: string): Promise<void> {
  const [name = ""] = session.invocation.names;
  const found = await ask(findObject<ShownVirtualMachine>(session, { kind: kinds.virtualMachine, namespace, name }));
  if (found.tag === "absent") {
    throw new CliFailure(
      "Failed",
      `there is no VirtualMachine ${name} in namespace ${namespace}: kubectl get vm -A shows all`,
    );
  }
}

async function findProtection(session: Session, namespace: string): Promise<ShownVm | undefined> {
  const [vm = ""] = session.invocation.names;
  const others = await listObjects<ShownVm>(session, kinds.protectedVm, { namespace });
  return others.find((each) => machineNameOf(each) === vm);
}
