/** Last stage of a recovery, once its volumes are filled: creates the VirtualMachine, or the isolated instance of a test. */
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import { viewAtPoint } from "../wire/point-view.ts";
import type { ClusterObject } from "../../../cluster/core/objects/cluster-objects.ts";
import type { Action, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import type { ObservedRecovery, VaultQueryResult } from "../../../cluster/core/guest/recovery-types.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { buildRecoveredVmSpec, type RecoveredVmSpec } from "./recovered-machine.ts";
import { belongsToRecovery, RECOVERED_ANNOTATION, TEST_LABEL } from "./recovery-names.ts";
import { encodeTestInstance, evaluateRecoveryTest, planTestReport } from "./recovery-test.ts";
import { restoreSettings } from "./source-protection.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import {
  VAULT_RESPONSE_TTL_MS,
  isolationPolicyOf,
  type RecoveryPlan,
  describeNameConflict,
  RECOVERY_REQUEUE_MS,
  type RecoveryContext,
  type RecoveryStall,
} from "./recovery-context.ts";

export function planRecoveredVm(context: RecoveryContext, recovery: RecoveryStatus, origin: string): RecoveryPlan {
  const { request, observedRecovery } = context;
  const response = findResponseForPoint(observedRecovery, recovery);
  const stored =
    response?.tag === "listed"
      ? response.guests.find(({ guest, points }) => guest.uid === recovery.uid && points.length > 0)
      : undefined;
  if (recovery.test !== undefined) {
    return planTestResult(context, recovery, recovery.test);
  }
  if (stored === undefined) {
    return requestManifest(context, recovery);
  }
  const claims = new Map(recovery.disks.map(({ name, claim }) => [name, claim]));
  const atPoint = viewAtPoint(stored, recovery.point);
  const vmSpec = buildRecoveredVmSpec({
    stored: atPoint,
    claims,
    firmwareUuid: recovery.firmwareUuid,
    template: observedRecovery.template,
  });
  if (request.use === "Test") {
    const hadAgent = stored.points.some(({ kind }) => kind === "Application");
    return planTest(context, recovery, { vmSpec, origin, hadAgent });
  }
  return planTakeover(context, recovery, { vmSpec, origin, manifest: atPoint.guest.manifest });
}

type TakeoverTarget = {
  readonly vmSpec: RecoveredVmSpec;
  readonly origin: string;
  readonly manifest: string | undefined;
};

/** The settings come first: the recovery is complete once the VirtualMachine exists, so nothing would retry them after that. */
function planTakeover(
  { observed, identity, observedRecovery }: RecoveryContext,
  recovery: RecoveryStatus,
  { vmSpec, origin, manifest }: TakeoverTarget,
): RecoveryPlan {
  if (observed.virtualMachine !== undefined) {
    return { actions: [], findings: { recovery, stalled: describeNameConflict(observed.virtualMachine) }, events: [] };
  }
  const { response, settings: outcome } = observedRecovery;
  const allowedSecrets = response?.tag === "listed" ? response.probeSecrets : [];
  const { settings, omitted } = restoreSettings(manifest, observed.protectedVm.spec, allowedSecrets);
  if (outcome === undefined && Object.keys(settings).length > 0) {
    return {
      actions: [{ tag: "recover", step: { tag: "restoreSettings", settings } }],
      findings: { recovery, waitsFor: `its settings from ${recovery.site}`, settlesInMs: RECOVERY_REQUEUE_MS },
      events: describeOmitted(recovery, omitted),
    };
  }
  const refused = outcome?.refusal === undefined ? [] : [`spec.monitoring and spec.runStrategy (${outcome.refusal})`];
  const object = encodeVirtualMachine(identity, vmSpec, origin);
  const waitsFor = `VirtualMachine ${identity.name}`;
  // There may have been a test before.
  const cleanup: Action = { tag: "recover", step: { tag: "removeIsolation", name: isolationPolicyOf(identity) } };
  return {
    actions: [cleanup, { tag: "createObject", object }],
    findings: { recovery, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS },
    events: [
      ...describeOmitted(recovery, outcome === undefined ? omitted : refused),
      { type: "Normal", reason: "Recovered", message: formatRecovered(recovery, vmSpec, observed.nowMs) },
    ],
  };
}

const describeOmitted = ({ site }: RecoveryStatus, omitted: readonly string[]): readonly PlannedEvent[] =>
  omitted.map((each) => ({ type: "Warning", reason: "Recovering", message: `not restored from ${site}: ${each}` }));

function formatRecovered({ point, at, site }: RecoveryStatus, { omitted }: RecoveredVmSpec, nowMs: number): string {
  const minutes = Math.max(0, Math.round((nowMs - Date.parse(at)) / 60_000));
  const without = omitted.length === 0 ? "" : `; not restored from ${site}: ${omitted.join(", ")}`;
  return `the VM is restored from point ${point}, which is ${minutes} min old${without}`;
}

/** Any other response has the manifest of the newest point, which an intruder may have sent. */
const findResponseForPoint = (
  { response }: ObservedRecovery,
  { uid, point }: RecoveryStatus,
): VaultQueryResult | undefined =>
  response?.tag === "listed" && (response.uid !== uid || response.point !== point) ? undefined : response;

function requestManifest({ observed, observedRecovery }: RecoveryContext, recovery: RecoveryStatus): RecoveryPlan {
  const { guest, uid, point } = recovery;
  const response = findResponseForPoint(observedRecovery, recovery);
  const isFresh = response !== undefined && elapsedSince(response.atMs, observed.nowMs) < VAULT_RESPONSE_TTL_MS;
  const actions: readonly Action[] = isFresh ? [] : [{ tag: "recover", step: { tag: "askVault", guest, uid, point } }];
  if (response === undefined) {
    const waitsFor = "the vault to describe the VM";
    return { actions, findings: { recovery, waitsFor, settlesInMs: RECOVERY_REQUEUE_MS }, events: [] };
  }
  const stalled: RecoveryStall =
    response.tag === "failed"
      ? { reason: "VaultUnreachable", message: response.message }
      : {
          reason: "PointNotFound",
          message: `the vault has no point ${point} of ${guest} with the uid ${uid} any more`,
        };
  return { actions, findings: { recovery, stalled }, events: [] };
}

/** Created halted; the operator starts it when it protects it. */
function encodeVirtualMachine(
  { namespace, name }: GuestIdentity,
  vmSpec: RecoveredVmSpec,
  origin: string,
): ClusterObject {
  const { labels, spec } = vmSpec;
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { namespace, name, annotations: { [RECOVERED_ANNOTATION]: origin } },
    spec: { runStrategy: "Halted", template: { metadata: { labels }, spec } },
  };
}

type TestTarget = { readonly vmSpec: RecoveredVmSpec; readonly origin: string; readonly hadAgent: boolean };

function planTest(context: RecoveryContext, recovery: RecoveryStatus, target: TestTarget): RecoveryPlan {
  const { observed, identity, observedRecovery } = context;
  const { isolation } = observedRecovery;
  const { namespace, name, guest } = identity;
  const vmi = observed.findVmi({ namespace, name });
  if (vmi !== undefined && !belongsToRecovery(vmi, target.origin)) {
    return { actions: [], findings: { recovery, stalled: describeNameConflict(vmi) }, events: [] };
  }
  if (vmi !== undefined) {
    const result = evaluateRecoveryTest(vmi, { spec: target.vmSpec.spec, hadAgent: target.hadAgent }, observed.nowMs);
    const waitsFor = `the VM to boot (${vmi.status?.phase ?? "Pending"})`;
    return result === undefined
      ? { actions: [], findings: { recovery, waitsFor }, events: [] }
      : planTestResult(context, { ...recovery, test: result }, result);
  }
  if (isolation?.tag === "open") {
    const message =
      `NetworkPolicy ${namespace}/${isolation.policy} would give the test VM network access: exclude pods with the label ` +
      `${TEST_LABEL} from it, or test in another namespace`;
    const step = { tag: "isolate", name: isolationPolicyOf(identity), label: guest } as const;
    return {
      actions: [{ tag: "recover", step }],
      findings: { recovery, stalled: { reason: "RecoveryFailed", message } },
      events: [],
    };
  }
  const actions: readonly Action[] =
    isolation === undefined
      ? [{ tag: "recover", step: { tag: "isolate", name: isolationPolicyOf(identity), label: guest } }]
      : [{ tag: "createObject", object: encodeTestInstance(identity, target.vmSpec, target.origin) }];
  return {
    actions,
    findings: { recovery, waitsFor: "the test VM", settlesInMs: RECOVERY_REQUEUE_MS },
    events: [],
  };
}

type TestResult = NonNullable<RecoveryStatus["test"]>;

const READY_OF = {
  Passed: { status: "True", reason: "TestPassed" },
  Unproven: { status: "Unknown", reason: "TestUnproven" },
  Failed: { status: "False", reason: "TestFailed" },
} as const;

function planTestResult(
  { observed, observedRecovery }: RecoveryContext,
  recovery: RecoveryStatus,
  test: TestResult,
): RecoveryPlan {
  const message = `point ${recovery.point} of ${recovery.at}: ${test.message}`;
  const actions = planTestReport(recovery, test, {
    reportedTest: observedRecovery.reportedTest,
    nowMs: observed.nowMs,
  });
  return { actions, findings: { recovery, ready: { ...READY_OF[test.result], message } }, events: [] };
}
