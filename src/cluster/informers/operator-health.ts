/** Operator liveness check, based on its Lease. */
import { parseQuorumReport } from "../../api/quorum-report-schema.ts";
import { OPERATOR_LEASE } from "../../api/custom-resource.ts";
import { encodeTime } from "../../lib/encode-time.ts";
import { tryLookup, type ClusterReader, findObject, kinds } from "../../platform/kube/cluster-reader.ts";
import type { LeaseSpec } from "../../platform/kube/election-state.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import {
  findOperatorNamespace,
  findOperatorOutage,
  maskVm,
  type OperatorHealth,
  type OperatorOutage,
} from "../core/objects/operator-outage.ts";
import { QUORUM_REPORT_ANNOTATION } from "../core/objects/quorum-report.ts";
import type { ProtectedVmView } from "../core/objects/vm-views.ts";

/** Poll interval for long-running readers. */
export const OPERATOR_CHECK_MS = 5_000;
/** Longer than a change of the leader takes. */
const EXPIRED_AFTER_MS = 30_000;
/** A leader renews its Lease at least once in this time. */
const RENEWAL_MS = 2_500;

type Lease = KubeObject & { readonly spec?: LeaseSpec };
type Reader = ClusterReader & { readonly systemNamespace: string };

export async function readOperatorHealth(reader: ClusterReader, namespace: string): Promise<OperatorHealth> {
  const first = await readByClock(reader, namespace);
  if (first.health.tag !== "expired") {
    return first.health;
  }
  // Either clock may be wrong, so the Lease has expired only if it also stays unchanged.
  await sleep(RENEWAL_MS, reader.call.signal ?? new AbortController().signal);
  const second = await readByClock(reader, namespace);
  const isRenewed = second.health.tag === "expired" && second.health.renewedAt !== first.health.renewedAt;
  return isRenewed ? describeAlive(second.lease) : second.health;
}

async function readByClock(
  reader: ClusterReader,
  namespace: string,
): Promise<{ readonly health: OperatorHealth; readonly lease?: Lease }> {
  const lease = await tryLookup(findObject<Lease>(reader, { kind: kinds.lease, namespace, name: OPERATOR_LEASE }));
  return lease.tag === "known"
    ? { health: evaluateLease(lease.value), lease: lease.value }
    : { health: { tag: "unreadable", why: lease.tag === "absent" ? "it does not exist" : lease.why } };
}

function evaluateLease(lease: Lease): OperatorHealth {
  const renewedMs = Date.parse(lease.spec?.renewTime ?? "");
  if (Number.isNaN(renewedMs)) {
    return { tag: "unreadable", why: "it was never renewed" };
  }
  return Math.abs(Date.now() - renewedMs) < EXPIRED_AFTER_MS
    ? describeAlive(lease)
    : { tag: "expired", renewedAt: encodeTime(renewedMs) };
}

function describeAlive(lease: Lease | undefined): OperatorHealth {
  const text = lease?.metadata.annotations?.[QUORUM_REPORT_ANNOTATION];
  const quorum = parseQuorumReport(text, lease?.spec?.holderIdentity);
  return { tag: "alive", ...(quorum && { quorum }) };
}

export async function readOperatorOutage(
  reader: Reader,
  vms: readonly ProtectedVmView[],
): Promise<OperatorOutage | undefined> {
  return findOperatorOutage(
    await readOperatorHealth(reader, findOperatorNamespace(vms) ?? reader.systemNamespace),
    vms,
  );
}

/** Masks the VM's conditions as Unknown if no operator keeps its status current. */
export const verifyVmStatus = async (reader: Reader, vm: ProtectedVmView): Promise<ProtectedVmView> =>
  maskVm(vm, await readOperatorOutage(reader, [vm]));
