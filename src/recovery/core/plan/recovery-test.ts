/**
 * Recovery test: an unprotected VMI on the pod network only, isolated by a NetworkPolicy. It has none of the guest's
 * labels, so that Services do not route real clients to it.
 */
import type { RecoveryStatus } from "../../../api/protected-vm.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import { mergeJson } from "../../../lib/json-merge.ts";
import { type ClusterObject, findCondition, isFinal, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import type { Action } from "../../../cluster/core/guest/plan-types.ts";
import type { ObservedRecovery } from "../../../cluster/core/guest/recovery-types.ts";
import {
  encodeGuestMetadata,
  type GuestIdentity,
  encodeOwnerReferences,
} from "../../../cluster/core/guest/replica-template.ts";
import { RECOVERED_ANNOTATION, TEST_LABEL } from "./recovery-names.ts";
import type { RecoveredVmSpec } from "./recovered-machine.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { listInstanceInterfaces } from "../../../api/kube-types.ts";

export function encodeTestInstance(identity: GuestIdentity, { spec }: RecoveredVmSpec, origin: string): ClusterObject {
  const { namespace, name, guest } = identity;
  const { labels, annotations } = encodeGuestMetadata(identity);
  const [nic] = listInstanceInterfaces(spec);
  const { model, macAddress } = nic ?? {};
  const interfaces = nic === undefined ? [] : [{ name: "isolated", masquerade: {}, model, macAddress }];
  return {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachineInstance",
    metadata: {
      namespace,
      name,
      labels: { ...labels, [TEST_LABEL]: guest },
      annotations: { ...annotations, [RECOVERED_ANNOTATION]: origin },
      ...encodeOwnerReferences(identity, namespace),
    },
    spec: mergeJson(spec, {
      domain: { devices: { interfaces, autoattachPodInterface: false } },
      networks: interfaces.map(() => ({ name: "isolated", pod: {} })),
      evictionStrategy: "None",
      // It may fail only because the VM is isolated, and the kubelet would then end the test.
      livenessProbe: null,
      // A test VM's unsaved data is not needed.
      terminationGracePeriodSeconds: 0,
    }),
  };
}

type TestResult = NonNullable<RecoveryStatus["test"]>;
type Outcome = Pick<TestResult, "result" | "message">;

/** `hadAgent`: a guest agent has frozen one of its points. */
type TestedMachine = Pick<RecoveredVmSpec, "spec"> & { readonly hadAgent: boolean };

/** How long a VM may take until its probe or agent answers, and how long one that may have neither is watched. */
const BOOT_MS_MAX = 15 * 60_000;
const WATCHED_MS = 5 * 60_000;
const REPORT_RETRY_MS = 60_000;

/** Undefined while the test is still running. */
export function evaluateRecoveryTest(vmi: Vmi, machine: TestedMachine, nowMs: number): TestResult | undefined {
  const ageMs = readAgeMs(vmi, nowMs);
  const outcome = evaluateBoot(vmi, machine, ageMs);
  return outcome && { ...outcome, at: encodeTime(nowMs), durationSeconds: Math.round(ageMs / 1_000) };
}

/** Sends the result until the vault has stored it, for its report and for the source site's `RecoveryTested` condition. */
export function planTestReport(
  { uid, point, at: pointAt }: RecoveryStatus,
  { at, result, message, durationSeconds = 0 }: TestResult,
  { reportedTest: reported, nowMs }: Pick<ObservedRecovery, "reportedTest"> & { readonly nowMs: number },
): readonly Action[] {
  if (reported?.at === at && (reported.isStored || elapsedSince(reported.atMs, nowMs) < REPORT_RETRY_MS)) {
    return [];
  }
  const vaultResult = result === "Unproven" ? "Unknown" : result;
  const test = { point, pointAt, at, result: vaultResult, message, durationSeconds } as const;
  return [{ tag: "recover", step: { tag: "tellTest", uid, test } }];
}

function evaluateBoot(vmi: Vmi, { spec, hadAgent }: TestedMachine, ageMs: number): Outcome | undefined {
  const { phase = "Pending" } = vmi.status ?? {};
  const after = `after ${Math.round(ageMs / 1_000)} s`;
  if (isFinal(vmi)) {
    return { result: "Failed", message: `the VM stopped ${after} (${phase})` };
  }
  const hasProbe = spec.readinessProbe !== undefined;
  const proof = phase === "Running" ? findBootEvidence(vmi, hasProbe) : undefined;
  if (proof !== undefined) {
    return { result: "Passed", message: `${proof} ${after}` };
  }
  if (phase === "Running" && !hasProbe) {
    return evaluateWithoutProbe(vmi, { spec, hadAgent }, ageMs);
  }
  return ageMs >= BOOT_MS_MAX ? { result: "Failed", message: `${formatBootFailure(vmi)} ${after}` } : undefined;
}

function evaluateWithoutProbe(
  { metadata }: Vmi,
  { spec, hadAgent }: TestedMachine,
  ageMs: number,
): Outcome | undefined {
  // Windows starts its agent late, and may first check its disks or finish an update.
  const mayBeWindows = (spec.domain?.features?.hyperv ?? spec.domain?.devices?.tpm) !== undefined;
  const timeoutMs = hadAgent || mayBeWindows ? BOOT_MS_MAX : WATCHED_MS;
  const message =
    `the VM runs, but has no readiness probe, and no guest agent has answered within ${timeoutMs / 60_000} minutes: ` +
    `run the test with --no-wait, which keeps the VM, and look at it with virtctl vnc ${metadata.name}`;
  return ageMs < timeoutMs ? undefined : { result: hadAgent ? "Failed" : "Unproven", message };
}

const readAgeMs = ({ metadata }: Vmi, nowMs: number): number =>
  Math.max(0, nowMs - (Date.parse(metadata.creationTimestamp ?? "") || nowMs));

/** Evidence that the guest OS has booted, not just QEMU. */
function findBootEvidence(vmi: Vmi, hasProbe: boolean): string | undefined {
  const isTrue = findCondition(vmi, hasProbe ? "Ready" : "AgentConnected")?.status === "True";
  const evidence = hasProbe ? "its readiness probe answered" : "the guest agent answered";
  return isTrue ? evidence : undefined;
}

function formatBootFailure(vmi: Vmi): string {
  if (vmi.status?.phase === "Running") {
    return "its readiness probe does not answer";
  }
  const why = findCondition(vmi, "Synchronized")?.message ?? findCondition(vmi, "PodScheduled")?.message;
  return `it does not start${why === undefined ? "" : ` (${why})`}`;
}
