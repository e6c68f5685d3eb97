/** Summary of a pair, for decisions about other pairs. */
import type { GuestPairSpec, GuestPairStatus } from "../../../api/guest-pair.ts";
import type { HardwareFault } from "../../../api/hardware-fault.ts";
import { FIRST_RELEASE_PROTOCOL } from "../../../replication/core/messages.ts";
import { isTerminating, type ObjectName, type PairReport, type Vmi } from "./cluster-objects.ts";
import { type GuestNotes, isPairPending, parseNotes } from "./guest-notes.ts";
import { findUnmetFailoverCondition, findUnmetSwitchoverCondition } from "./switchover-preconditions.ts";
import { vmiAnnotations } from "../../../api/vmi-contract.ts";

export type PairSummary = {
  readonly guest: string;
  readonly nodes: readonly string[];
  /** The node that reports running the guest. */
  readonly primary: string | undefined;
  /** The guest would survive the loss of either side, or has nothing to lose because it is off or never ran. */
  readonly isRedundant: boolean;
  /** The engines use different protocol versions, so the pair cannot sync until one of its agents is replaced. */
  readonly hasProtocolSkew: boolean;
  /** Last transition time of the InSync condition, or when the operator has ended the session. */
  readonly syncChangedAt: string | undefined;
  /** Unmet preconditions for removing a side and for a switchover; see switchover-preconditions.ts. */
  readonly failoverBlocker: string | undefined;
  readonly switchoverBlocker: string | undefined;
  readonly turnAt: string | undefined;
  /** The VM as NAMESPACE/NAME, if a switchover rebooted it and no user has cleared that; see failed-switchovers.ts. */
  readonly rebootedVm?: string | undefined;
  /** The VM's namespace while the pair has no engines yet; see pair-admission.ts. */
  readonly pendingIn?: string | undefined;
  readonly hardwareFaults?: readonly HardwareFault[];
};

type FindVmi = (name: ObjectName) => Vmi | undefined;

/** A GuestPair that may be unvalidated or written by a newer version. */
export type PairLike = {
  readonly metadata: {
    readonly name: string;
    readonly annotations?: Readonly<Record<string, string>> | undefined;
  };
  readonly spec?: Partial<GuestPairSpec> | undefined;
  readonly status?: Partial<GuestPairStatus> | undefined;
};

/** Without `findVmi` the summary does not show that a standby is about to end. */
export function summarizePair(pair: PairLike, findVmi: FindVmi = () => undefined): PairSummary {
  const latest = listLatestReports(pair);
  const sides = pair.spec?.sides ?? [];
  const primary = latest.find(({ role, node, primaryNode }) => role === "primary" && (primaryNode ?? node) === node);
  const ending = findEndingSession(pair, primary);
  return {
    guest: pair.metadata.name,
    nodes: sides.map(({ node }) => node),
    primary: primary?.node,
    isRedundant:
      primary === undefined
        ? isIdle(pair)
        : isInSync(primary) && ending === undefined && !isStandbyTerminating(pair, primary.node, findVmi),
    hasProtocolSkew: hasProtocolSkew(pair),
    syncChangedAt: ending?.at ?? readSyncChangedAt(primary ?? latest[0]),
    failoverBlocker: findUnmetFailoverCondition(primary),
    switchoverBlocker: findUnmetSwitchoverCondition(
      primary,
      latest.find((report) => report !== primary),
    ),
    ...summarizeNotes(pair),
    hardwareFaults: listReportedHardware(pair),
  };
}

function summarizeNotes(pair: PairLike): Pick<PairSummary, "turnAt" | "pendingIn" | "rebootedVm"> {
  const notes = parseNotes(pair);
  return {
    turnAt: notes?.turnAt,
    pendingIn: isPairPending(notes) ? pair.spec?.sides?.[0]?.vmi.namespace : undefined,
    rebootedVm: findRebootedVm(pair, notes),
  };
}

function findRebootedVm({ metadata }: PairLike, notes: GuestNotes | undefined): string | undefined {
  return notes?.reboot?.isCleared === false ? metadata.annotations?.[vmiAnnotations.protectedVm] : undefined;
}

const listReportedHardware = ({ status }: PairLike): readonly HardwareFault[] =>
  (status?.sides ?? []).flatMap(({ hardwareFaults }) => hardwareFaults ?? []);

/** The newest reports. Reports of earlier terms do not count. */
export function listLatestReports({ status }: PairLike): readonly PairReport[] {
  const reports = status?.sides ?? [];
  const term = Math.max(1, ...reports.map((report) => report.term));
  return reports.filter((report) => report.term === term);
}

function hasProtocolSkew({ spec, status }: PairLike): boolean {
  const nodes = spec?.sides?.map(({ node }) => node) ?? [];
  const reports = status?.sides?.filter(({ node }) => nodes.includes(node)) ?? [];
  return new Set(reports.map(({ protocol }) => protocol ?? FIRST_RELEASE_PROTOCOL)).size > 1;
}

function isStandbyTerminating({ spec }: PairLike, primary: string, findVmi: FindVmi): boolean {
  const standby = spec?.sides?.find(({ node }) => node !== primary);
  const vmi = standby && findVmi(standby.vmi);
  return vmi !== undefined && isTerminating(vmi);
}

/** A guest is idle if it shut itself down, has no engines yet, or does not migrate and neither side has ever read a record. */
function isIdle(pair: PairLike): boolean {
  const reports = pair.status?.sides ?? [];
  const isMigrating = pair.spec?.liveProtection !== undefined;
  const isNew = reports.length === pair.spec?.sides?.length && reports.every(({ term }) => term === 0);
  return (
    (isNew && !isMigrating) ||
    isPairPending(parseNotes(pair)) ||
    listLatestReports(pair).some(({ role }) => role === "ended")
  );
}

const findInSync = (report: PairReport | undefined): PairReport["conditions"][number] | undefined =>
  report?.conditions.find(({ type }) => type === "InSync");

export const readSyncChangedAt = (report: PairReport | undefined): string | undefined =>
  findInSync(report)?.lastTransitionTime;

/**
 * Returns the note of a session that the operator has ended, while the reports still describe that session. A quick resync may
 * leave no trace in the primary's condition, but only the new session gives the standby all commits.
 */
export function findEndingSession(pair: PairLike, primary: PairReport | undefined): GuestNotes["endingSession"] {
  const note = parseNotes(pair)?.endingSession;
  const isDurable = listLatestReports(pair).some(({ content }) => content?.hasAllCommits === true);
  return note?.syncChangedAt === readSyncChangedAt(primary) && !isDurable ? note : undefined;
}

const isInSync = (report: PairReport): boolean => findInSync(report)?.status === "True";
