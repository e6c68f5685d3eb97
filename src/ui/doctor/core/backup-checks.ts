/** Doctor's checks of a VM's backup: whether a copy of its data outlives both servers, and whether a product could make one. */
import type { GuestPairSpec } from "../../../api/guest-pair.ts";
import { SNAPSHOT_POLICY } from "../../../api/snapshot-vault.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { findVmCondition } from "../../../cluster/core/objects/vm-views.ts";
import { formatAge } from "../../../lib/age.ts";
import { readObjects, readText } from "../../../lib/json-merge.ts";
import { type Known, valueOr } from "../../../lib/known.ts";
import type { ClusterFacts, GuestFacts } from "./facts.ts";
import { type Finding, note, ok, unknownFinding, warning } from "./findings.ts";

const BACKUP = "Backup";
const SNAPSHOTS = "VolumeSnapshots";
const REMEDY = "send the VM's disks to a vault on a third host: docs/guides/backup.md";

export function checkBackup(cluster: ClusterFacts, guest: GuestFacts): readonly Finding[] {
  const snapshots = checkSnapshots(cluster, guest);
  const policy = guest.vm.spec?.disasterRecovery?.policyRef.name;
  const copy = policy === undefined ? describeNoCopy(snapshots) : checkPoint(cluster, guest, policy);
  return snapshots === undefined ? [copy] : [copy, snapshots];
}

function describeNoCopy(snapshots: Finding | undefined): Finding {
  const message = "Twinrun has no copy of this VM's data that outlives both servers";
  return snapshots?.level === "ok"
    ? note(BACKUP, `${message}; a backup product may have one, if it moves its snapshots off the servers`)
    : warning(BACKUP, message, REMEDY);
}

function checkPoint(cluster: ClusterFacts, guest: GuestFacts, policy: string): Finding {
  const recovery = guest.vm.status?.disasterRecovery;
  if (recovery?.policy !== policy || recovery.newestPoint === undefined) {
    const remedy = "wait for the first copy; the condition RecoveryPointFresh shows what delays it";
    return warning(BACKUP, `the vault of DRPolicy ${policy} has no recovery point of this VM yet`, remedy);
  }
  const point = `the newest recovery point is ${formatAge(cluster.nowMs - Date.parse(recovery.newestPoint))} old`;
  const location = locateVault(cluster, guest, policy);
  const found = "level" in location ? location : checkLocation(cluster, guest, location, point);
  return found.level === "ok" ? checkFreshness(guest, found) : found;
}

/** The status retains the last points that were reported, also when the vault is gone. */
function checkFreshness({ vm }: GuestFacts, found: Finding): Finding {
  const { status, reason, message = "it is not reported" } = findVmCondition(vm, "RecoveryPointFresh") ?? {};
  if (status === "True") {
    return found;
  }
  return reason === "NotRunning"
    ? note(BACKUP, `${found.message}, as far as it was last reported; ${message}`)
    : warning(BACKUP, found.message, `fix the condition RecoveryPointFresh: ${message}`);
}

/** `node` is undefined for a vault outside the cluster. `isOwn` is true for the chart's. */
type VaultLocation = { readonly endpoint: string; readonly node: string | undefined; readonly isOwn: boolean };

const reportUnknown = (fact: Known<unknown>, subject: string): Finding =>
  unknownFinding(BACKUP, fact.tag === "known" ? { tag: "absent" } : fact, subject);

/** The ProtectedVM's status omits the replicas of a stopped VM, and one whose server is down. */
const listReplicas = ({ pair }: GuestFacts): GuestPairSpec["sides"] => valueOr(pair, undefined)?.spec?.sides ?? [];

const isServer = (guest: GuestFacts, name: string): boolean => listReplicas(guest).some(({ node }) => node === name);

const findNodeAt = ({ nodes }: ClusterFacts, guest: GuestFacts, host: string): string | undefined =>
  valueOr(nodes, []).find(({ status }) => (status?.addresses ?? []).some(({ address }) => address === host))?.metadata
    .name ?? listReplicas(guest).find(({ links }) => links.some((link) => link.host === host))?.node;

const findVaultNode = ({ pods }: ClusterFacts): string | undefined =>
  valueOr(pods, []).find((pod) => componentOf(pod) === "vault")?.spec?.nodeName;

/** The vault's Service may forward to it from a port of any node. */
function mayReachOwnVault(cluster: ClusterFacts, guest: GuestFacts, host: string): boolean {
  const [{ vaultHosts = [] }, node] = [cluster, findNodeAt(cluster, guest, host)];
  return vaultHosts.includes(host) || (vaultHosts.length > 0 && node !== undefined && !isServer(guest, node));
}

/** Returns a finding if the location is unknown. */
function locateVault(cluster: ClusterFacts, guest: GuestFacts, policy: string): VaultLocation | Finding {
  const { drPolicies, pods } = cluster;
  const endpoint = valueOr(drPolicies, []).find(({ metadata }) => metadata.name === policy)?.spec?.target?.endpoint;
  if (endpoint === undefined) {
    return reportUnknown(drPolicies, `DRPolicy ${policy}`);
  }
  const host = endpoint.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  if (policy !== SNAPSHOT_POLICY && !mayReachOwnVault(cluster, guest, host)) {
    return { endpoint, node: findNodeAt(cluster, guest, host), isOwn: false };
  }
  const node = findVaultNode(cluster);
  return node === undefined ? reportUnknown(pods, "pod of the cluster's own vault") : { endpoint, node, isOwn: true };
}

function checkLocation(cluster: ClusterFacts, guest: GuestFacts, location: VaultLocation, point: string): Finding {
  const { endpoint, node, isOwn } = location;
  const message = `${point}, in the vault ${node === undefined ? `at ${endpoint}` : `on ${node}`}`;
  if (node !== undefined && guest.pair.tag !== "known") {
    return unknownFinding(BACKUP, guest.pair, "GuestPair");
  }
  if (node === undefined || !isServer(guest, node)) {
    return ok(BACKUP, message);
  }
  return isOwn && hasBucket(cluster)
    ? note(BACKUP, `${message}; only its copies in S3 outlive both servers: kubectl twinrun vault status shows them`)
    : warning(BACKUP, `${message}, which is one of this VM's two servers`, REMEDY);
}

const hasBucket = ({ workloads }: ClusterFacts): boolean =>
  valueOr(workloads, [])
    .filter((workload) => componentOf(workload) === "vault")
    .some(({ spec }) => readObjects(spec, "template", "spec", "volumes").some(({ name }) => name === "copies"));

const formatLack = (claim: string, driver: string | undefined): string =>
  `${claim} (${driver === undefined ? "no CSI driver" : `no VolumeSnapshotClass for ${driver}`})`;

/** Undefined for a VM without a bound volume. Velero skips a volume that has no snapshots, and still reports success. */
function checkSnapshots({ snapshotClasses }: ClusterFacts, { boundVolumes = [] }: GuestFacts): Finding | undefined {
  const drivers = valueOr(snapshotClasses, []).map((each) => readText(each, "driver"));
  const lacking: string[] = [];
  for (const { claim, volume } of boundVolumes) {
    if (volume.tag !== "known") {
      return unknownFinding(SNAPSHOTS, volume, `PersistentVolume of ${claim}`);
    }
    const driver = readText(volume.value.spec, "csi", "driver");
    if (driver !== undefined && snapshotClasses.tag === "unknown") {
      return unknownFinding(SNAPSHOTS, snapshotClasses, "the list of VolumeSnapshotClasses");
    }
    if (driver === undefined || !drivers.includes(driver)) {
      lacking.push(formatLack(claim, driver));
    }
  }
  if (lacking.length > 0) {
    const message = `${lacking.join(", ")} cannot have snapshots, so a backup by Velero or a similar product lacks that data`;
    return note(SNAPSHOTS, message);
  }
  return boundVolumes.length === 0 ? undefined : ok(SNAPSHOTS, "a VolumeSnapshotClass exists for each volume's driver");
}
