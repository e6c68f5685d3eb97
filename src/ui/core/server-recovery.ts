/**
 * Recovery from a lost server, the first part of its replacement (server-replacement.ts): the quorum, then the VMs.
 *
 * It sends only the requests that a user could send one by one: `pair force-sole`, `start` and `failover --force-owner`. The
 * operator and the engines check each of them as usual. The plan records the copy that it showed for each override, and an
 * override is sent only for that copy, and only when the VM still needs it.
 */
import { LAST_OVERRIDE_ANNOTATION, parseOverrideRequest, requestAnnotations } from "../../api/requests.ts";
import { isNodeReady } from "../../cluster/core/objects/node-eligibility.ts";
import { findVmCondition, type ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { RecoveryConsent, ReplacementBasis } from "../api/console-protocol.ts";
import { encodeRequest } from "./confirmations.ts";
import { offerPower } from "./power-changes.ts";
import {
  evaluateVmNeed,
  findPairStore,
  findQuorumCondition,
  findSignOfLife,
  hasLostRecord,
  type VmNeed,
} from "./server-loss.ts";
import type { OldServer, ServerFacts } from "./server-checks.ts";
import { formatObjectName } from "./server-volumes.ts";
import type { ReplacementStep, ServerAction } from "./server-step.ts";
import { findVmState } from "./vm-state.ts";

type VmConsent = RecoveryConsent["vms"][number];

/** `request` names an action that is sent only once, so that a refusal is not answered with the same request. */
type Progress = ReplacementStep & { readonly request?: string };

/** A standby that may boot by itself reports that within this time after it has reached the quorum. */
const QUORUM_SETTLE_MS = 20_000;
const FORCE_SOLE = "force-sole";

const wait = (message: string): Progress => ({ tag: "waiting", message, actions: [] });
const refuse = (message: string): Progress => ({ tag: "refused", message, actions: [] });
const refuseUnshown = (event: string): Progress => refuse(`${event}: start again, to see the new plan`);

/** Identifies the data of a replica, apart from its age. */
export function identifyCopy({ vm, content }: VmNeed): NonNullable<VmConsent["copy"]> {
  const volumes = content?.volumes.map(({ name, id }) => [name, id]);
  return { id: JSON.stringify([vm.status?.guest, content?.generation?.term, volumes]), time: content?.time };
}

/** Undefined once the VMs of the plan need nothing more, and the server may be removed. */
export function decideRecoveryStep(
  facts: ServerFacts,
  server: OldServer,
  basis: ReplacementBasis,
  by: string,
): ReplacementStep | undefined {
  const { recovery } = basis;
  if (recovery === undefined) {
    return undefined;
  }
  const life = findSignOfLife(facts, server);
  if (life !== undefined) {
    return refuse(`${life}, so nothing more is done`);
  }
  const steps = listProgress(facts, server, recovery, { who: by, at: basis.at });
  // One VM that cannot be recovered must not delay the others.
  const waiting = steps.filter(({ tag }) => tag === "waiting");
  if (waiting.length === 0) {
    return steps[0] ?? (recovery.removesServer ? undefined : refuseUnshown(`${facts.name} is not removed yet`));
  }
  const requested = [...recovery.requested, ...waiting.flatMap(({ request }) => request ?? [])];
  return {
    tag: "waiting",
    message: waiting.map(({ message }) => message).join("; "),
    actions: waiting.flatMap(({ actions }) => actions),
    basis: { ...basis, recovery: { ...recovery, requested } },
  };
}

type Author = { readonly who: string; readonly at: string };

function listProgress(facts: ServerFacts, server: OldServer, consent: RecoveryConsent, author: Author): Progress[] {
  const store = findPairStore(facts);
  if (store?.standing === "Waiting") {
    return [decideStoreStep(facts, store.node, consent)];
  }
  const outage = facts.loss?.outage;
  if (outage !== undefined) {
    return [wait(outage)];
  }
  return consent.vms.flatMap((shown) => {
    const vm = server.vms.find(({ metadata }) => metadata.uid === shown.uid);
    return (vm && decideVmStep(facts, evaluateVmNeed(facts, server, vm), { ...consent, ...author, shown })) ?? [];
  });
}

function decideStoreStep({ nodes }: ServerFacts, node: string, { soleNode, requested }: RecoveryConsent): Progress {
  if (node !== soleNode) {
    return refuseUnshown(`the pair store on ${node} needs an override`);
  }
  const progress = wait(`waiting for the pair store on ${node}`);
  return requested.includes(FORCE_SOLE) || !isNodeReady(nodes.find(({ metadata }) => metadata.name === node))
    ? progress
    : {
        ...progress,
        actions: [{ tag: "forceSole", node, done: `the pair store on ${node} decides alone` }],
        request: FORCE_SOLE,
      };
}

type VmContext = RecoveryConsent & Author & { readonly shown: VmConsent };

function decideVmStep(facts: ServerFacts, need: VmNeed, context: VmContext): Progress | undefined {
  const { vm, tag, summary } = need;
  const state = `${formatObjectName(vm)} ${summary}`;
  if (tag === "nothing" || need.isRunning) {
    return undefined;
  }
  if (need.node !== context.shown.node) {
    return refuseUnshown(`the other replica of ${formatObjectName(vm)} is on ${need.node} now`);
  }
  if (tag === "blocked" || tag === "unknown") {
    return tag === "blocked" ? refuse(state) : wait(state);
  }
  if (need.needsStart) {
    return decideStart(vm, context);
  }
  return tag === "override" ? decideOverride(facts, need, context) : wait(`${state}${formatStall(vm)}`);
}

/** A VM may be down for another cause than the quorum, which would otherwise look like an endless wait for that. */
function formatStall(vm: ProtectedVmView): string {
  const { message } = findVmCondition(vm, "Ready") ?? {};
  return message === undefined ? "" : ` (${message})`;
}

function planPatch({ metadata: { namespace, name } }: ProtectedVmView, patch: Json, done: string): ServerAction {
  return { tag: "patch", target: { kind: "protectedVm", namespace, name }, patch, done };
}

function decideStart(vm: ProtectedVmView, { shown, requested }: VmContext): Progress {
  const [name, request] = [formatObjectName(vm), `start ${shown.uid}`];
  const { refused, patch, evaluate } = offerPower(vm, "start");
  if (!shown.starts) {
    return refuseUnshown(`${name} was stopped`);
  }
  if (requested.includes(request)) {
    // The status shows the stop for a moment longer, so only a spec that was reverted ends the wait.
    return vm.spec?.runState === "Stopped" ? refuse(`${name}: ${evaluate(vm).message}`) : wait(`starting ${name}`);
  }
  return refused === undefined
    ? { ...wait(`starting ${name}`), actions: [planPatch(vm, patch, `requested the start of ${name}`)], request }
    : refuse(refused);
}

function decideOverride(facts: ServerFacts, need: VmNeed, context: VmContext): Progress {
  const { vm, node } = need;
  const { shown, who, why, at } = context;
  const [name, request] = [formatObjectName(vm), `override ${shown.uid}`];
  const { annotations = {} } = vm.metadata;
  const isApplied = parseOverrideRequest(annotations[LAST_OVERRIDE_ANNOTATION])?.at === at;
  // Until then the status advises the override that is being made.
  const progress = wait(`starting ${name} on ${node}${isApplied ? formatStall(vm) : ""}`);
  if (isApplied || annotations[requestAnnotations.forceOwner] !== undefined) {
    return progress;
  }
  if (context.requested.includes(request)) {
    const events = `kubectl twinrun events ${vm.metadata.name} -n ${vm.metadata.namespace ?? ""}`;
    return refuse(`the operator has refused the override of ${name}; see why: ${events}`);
  }
  if (!isOverrideDue(facts, need)) {
    return wait(`waiting to see whether the quorum lets ${name} start on ${node}`);
  }
  if (!isShownCopy(identifyCopy(need), shown.copy)) {
    return refuseUnshown(`${name} needs an override for a copy that the plan did not offer`);
  }
  const patch = encodeRequest(vm, { tag: "override", override: { who, node, why, at, isCertain: false } });
  return { ...progress, actions: [planPatch(vm, patch, `requested that ${node} owns ${name}`)], request };
}

/** True if the operator has given up, and the replica has had a quorum for long enough to start the VM without an override. */
function isOverrideDue(facts: ServerFacts, { vm, node }: VmNeed): boolean {
  const { status, lastTransitionTime = "" } = findQuorumCondition(facts, vm, node) ?? {};
  const isSettled = facts.nowMs - Date.parse(lastTransitionTime) >= QUORUM_SETTLE_MS;
  return findVmState(vm) === "Down" && (hasLostRecord(facts, vm, node) || (status === "True" && isSettled));
}

/** A later time loses less than the user has accepted. */
const isShownCopy = (copy: NonNullable<VmConsent["copy"]>, shown: VmConsent["copy"]): boolean =>
  copy.id === shown?.id && (shown.time === undefined || Date.parse(copy.time ?? "") >= Date.parse(shown.time));
