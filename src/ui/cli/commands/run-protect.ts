/** `protect`: runs the checks, then creates the ProtectedVM. */
import { virtualMachineNameOf } from "../../../api/recover-from.ts";
import { runDraftChecks } from "../../doctor/run-checks.ts";
import type { ClusterFacts } from "../../doctor/core/facts.ts";
import { type Finding, type FindingGroup, formatFinding } from "../../doctor/core/findings.ts";
import { formatRepeatedCommand } from "../shell/command-text.ts";
import { shouldWait } from "../shell/follow.ts";
import { RESTART_CHECK } from "../../doctor/core/live-checks.ts";
import type { VirtualMachineView, VmiView } from "../../../cluster/core/objects/object-views.ts";
import { listEligibleNodes } from "../../doctor/core/node-checks.ts";
import { encodeOutput } from "../../../platform/kube/object-text.ts";
import { amendProtection } from "./protection-update.ts";
import { parseDraft, withRunStateStopped } from "./protection-draft.ts";
import { listRemedies, waitForReady } from "./protection-wait.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { readClusterFacts } from "../../doctor/read-facts.ts";
import { CLI_FIELD_MANAGER } from "./run-changes.ts";
import { tryLookup, findObject, kinds, listObjects, readNamespace, type Session } from "../shell/session.ts";
import { CliFailure, usageError } from "../../../lib/cli-failure.ts";
import { offerSwitchBack } from "./switch-back.ts";
import { isStoppedVm } from "../../core/stopped-vm.ts";
import { switchesBackByDefault } from "../../../cluster/core/objects/stricter-defaults.ts";
import { readDefaultsRecord } from "../../../cluster/informers/defaults-record.ts";

export async function runProtect(session: Session): Promise<number> {
  const { invocation, terminal } = session;
  const namespace = await readNamespace(session);
  const existing = await findProtection(session, namespace);
  if (existing !== undefined) {
    await amendProtection(session, existing);
  }
  const name = existing?.metadata.name ?? (await createProtection(session, namespace));
  if (invocation.switches.has("dry-run")) {
    terminal.log("dry run: nothing was created");
  } else if (shouldWait(session)) {
    terminal.print([await waitForReady(session, { namespace, name })]);
    await offerSwitchBack(session, { namespace, name });
  } else {
    terminal.log(`follow it with: kubectl twinrun status -n ${namespace} ${name} --watch`);
  }
  return 0;
}

/** Returns the name of the new ProtectedVM. */
async function createProtection(session: Session, namespace: string): Promise<string> {
  const { invocation, cluster, terminal, call } = session;
  const facts = await readClusterFacts(session, { readsSecrets: false });
  const usual = parseDraft(invocation, namespace, {
    nodes: chooseNodes(session, facts),
    switchesBack: switchesBackByDefault((await readDefaultsRecord(session)).values),
  });
  const virtualMachine = await readVirtualMachine(session, namespace);
  const draft = (await staysStopped(session, virtualMachine)) ? withRunStateStopped(usual) : usual;
  const isDryRun = invocation.switches.has("dry-run");
  const { name } = draft.object.metadata;
  const groups = await runDraftChecks(session, facts, draft.vm);
  showGroups(session, groups);
  const failures = listFailures(groups);
  if (failures.length > 0 && !invocation.switches.has("force")) {
    const message = `nothing was created: ${failures.length} to fix first (--force creates it anyway)`;
    throw new CliFailure("Refused", [message, ...(await listOffers(session, facts, draft.vm, failures))].join("\n"));
  }
  await cluster.create(draft.object, { ...call, fieldManager: CLI_FIELD_MANAGER, dryRun: isDryRun });
  terminal.print([isDryRun ? encodeOutput(draft.object, "yaml") : `protectedvm.twinrun.dev/${name} created`]);
  return name;
}

const listFailures = (groups: readonly FindingGroup[]): readonly Finding[] =>
  groups.flatMap(({ findings }) => findings).filter(({ level }) => level === "failure");

const isFixedByRestart = (failures: readonly Finding[]): boolean =>
  failures.every(({ check }) => check === RESTART_CHECK);

/** The restart and masquerade are offered only if they would fix everything. */
async function listOffers(
  session: Session,
  facts: ClusterFacts,
  vm: ProtectedVmView,
  failures: readonly Finding[],
): Promise<readonly string[]> {
  const { invocation } = session;
  if (isFixedByRestart(failures)) {
    return listRemedies(invocation);
  }
  if (!failures.some(({ check }) => check === "Networks")) {
    return [];
  }
  const remaining = listFailures(
    await runDraftChecks(session, facts, { ...vm, spec: { ...vm.spec, allowMasquerade: true } }),
  );
  if (!isFixedByRestart(remaining)) {
    return [];
  }
  const needsRestart = remaining.length > 0;
  return [
    `to protect it with masquerade${needsRestart ? " and one restart" : ""}; its guest OS has to get its address by DHCP:`,
    `  ${formatRepeatedCommand(invocation, { "allow-masquerade": true, ...(needsRestart ? { "allow-restart": true } : {}) })}`,
  ];
}

function showGroups({ terminal }: Session, groups: readonly FindingGroup[]): void {
  const relevant = groups
    .flatMap(({ findings }) => findings)
    .filter(({ level }) => level !== "ok" && level !== "unknown");
  for (const line of relevant.flatMap((finding) => formatFinding(finding, terminal.stderrPaint))) {
    terminal.log(line);
  }
}

/** Undefined if the command line has a placement. Throws UsageWrong unless there is exactly one choice. */
function chooseNodes({ invocation: { texts }, terminal }: Session, facts: ClusterFacts): string | undefined {
  if (texts.has("nodes") || texts.has("selector")) {
    return undefined;
  }
  const eligible = listEligibleNodes(facts).map(({ metadata }) => metadata.name);
  if (eligible.length !== 2) {
    const advice =
      eligible.length < 2
        ? "kubectl twinrun doctor shows why nodes are not eligible"
        : `eligible nodes: ${eligible.join(", ")}`;
    throw usageError(`protect needs --nodes A,B or --selector KEY=VALUE; ${advice}`);
  }
  terminal.log(`using the two eligible nodes, ${eligible.join(" and ")}`);
  return eligible.join(",");
}

/** The VMI is read too, because the status of a VirtualMachine lags behind its start. */
async function staysStopped(session: Session, virtualMachine: VirtualMachineView | undefined): Promise<boolean> {
  if (!session.invocation.switches.has("keep-stopped")) {
    return false;
  }
  if (virtualMachine === undefined) {
    throw new CliFailure("Refused", "--keep-stopped needs permission to read the VirtualMachine");
  }
  const { namespace, name } = virtualMachine.metadata;
  const vmi = await findObject<VmiView>(session, { kind: kinds.vmi, namespace, name });
  return isStoppedVm(virtualMachine) && vmi?.status?.phase !== "Running";
}

/** Undefined if the user may not read it. */
async function readVirtualMachine(session: Session, namespace: string): Promise<VirtualMachineView | undefined> {
  const [name = ""] = session.invocation.names;
  const found = await tryLookup(
    findObject<VirtualMachineView>(session, { kind: kinds.virtualMachine, namespace, name }),
  );
  if (found.tag === "absent") {
    throw new CliFailure(
      "Failed",
      `there is no VirtualMachine ${name} in namespace ${namespace}: kubectl get vm -A shows all`,
    );
  }
  return found.tag === "known" ? found.value : undefined;
}

async function findProtection(session: Session, namespace: string): Promise<ProtectedVmView | undefined> {
  const [vm = ""] = session.invocation.names;
  const others = await listObjects<ProtectedVmView>(session, kinds.protectedVm, { namespace });
  return others.find((each) => virtualMachineNameOf(each) === vm);
}
