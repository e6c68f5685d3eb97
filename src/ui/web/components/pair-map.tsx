/** Diagram of a VM's primary, standby and replication links. */
import type { ReactNode } from "react";
import type { LiveProtectionStatus } from "../../../api/live-protection.ts";
import {
  findMigration,
  findSyncPercent,
  readReplicationSummary,
  type ProtectedVmView,
  type SideLink,
} from "../../../cluster/core/objects/vm-views.ts";
import type { SummarizedVm, Tone } from "../../core/protection-summary.ts";
import { round } from "../../../lib/round.ts";

export function PairMap({ vm, summary: { tone } }: SummarizedVm): ReactNode {
  if (tone === "unknown" || tone === "down" || tone === "off") {
    return <InactiveMap vm={vm} tone={tone} />;
  }
  const migration = findMigration(vm);
  if (migration !== undefined) {
    return <MigrationMap name={vm.metadata.name} migration={migration} />;
  }
  const isSynced = hasSyncedStandby(vm, tone);
  return (
    <section className={`tw-pair${isSynced ? "" : " tw-pair--copying"}`} aria-label={`Replicas of ${vm.metadata.name}`}>
      <PrimarySide vm={vm} isSynced={isSynced} />
      <ReplicationLinks vm={vm} isSynced={isSynced} />
      <StandbySide vm={vm} isSynced={isSynced} />
    </section>
  );
}

const hasSyncedStandby = (vm: ProtectedVmView, tone: Tone): boolean =>
  vm.status?.standby !== undefined && (tone === "good" || vm.status.resync === undefined) && isInSync(vm);

/** The status may still name a primary and a standby, but neither is known to be active. */
function InactiveMap({ vm, tone }: { readonly vm: ProtectedVmView; readonly tone: Tone }): ReactNode {
  const { primary, standby } = vm.status ?? {};
  const isUnknown = tone === "unknown";
  const detail = isUnknown ? "no current report" : "not running";
  return (
    <section
      className={tone === "down" ? "tw-pair" : "tw-pair tw-pair--inactive"}
      aria-label={`Replicas of ${vm.metadata.name}`}
    >
      <EmptySide role="Primary" node={primary?.node} detail={detail} />
      <div className="tw-between">
        <p className="tw-between__none">{isUnknown ? "Replication unknown" : "Not replicating"}</p>
      </div>
      <EmptySide role="Standby" node={standby?.node} detail={detail} />
    </section>
  );
}

const PHASE_LABELS: Partial<Record<LiveProtectionStatus["phase"], string>> = {
  Disks: "copying disks",
  Memory: "copying memory",
  Switch: "switching nodes",
};

/** A VM that is migrating into protection has neither a primary nor a standby yet. */
function MigrationMap({
  name,
  migration,
}: {
  readonly name: string;
  readonly migration: LiveProtectionStatus;
}): ReactNode {
  const { phase, sourceNode = "—", targetNode = "—", percent } = migration;
  const phaseLabel = PHASE_LABELS[phase];
  return (
    <section className="tw-pair tw-pair--copying" aria-label={`Replicas of ${name}`}>
      <div className="tw-side tw-side--primary">
        <p>Source, runs {name}</p>
        <p className="tw-side__node">{sourceNode}</p>
        <p className="tw-side__fact">{phase === "Switch" ? "the VM is paused" : "the VM is running, unprotected"}</p>
      </div>
      <div className="tw-between">
        {phaseLabel === undefined ? (
          <p className="tw-between__none">Not copying yet</p>
        ) : (
          <>
            <p>{phaseLabel}</p>
            <ul className="tw-links">
              <LinkLine isBusy />
            </ul>
          </>
        )}
      </div>
      <CopyingSide role="Target" node={targetNode} percent={percent} />
    </section>
  );
}

const isInSync = ({ status }: ProtectedVmView): boolean =>
  status?.conditions?.some(({ type, status: value }) => type === "InSync" && value === "True") === true;

type SideProps = { readonly vm: ProtectedVmView; readonly isSynced: boolean };

function PrimarySide({ vm, isSynced }: SideProps): ReactNode {
  const { primary, checkpoint, guestState } = vm.status ?? {};
  if (primary === undefined) {
    return <NoPrimary vm={vm} />;
  }
  const pause = checkpoint === undefined ? "" : `pauses for ${round(checkpoint.pause.p50Ms)} ms at each checkpoint`;
  const detail = isSynced ? pause : "running alone, so its output is not buffered";
  return (
    <div className="tw-side tw-side--primary">
      <p>Primary, runs {vm.metadata.name}</p>
      <p className="tw-side__node">{primary.node}</p>
      <p className="tw-side__fact">{guestState === undefined ? detail : `the VM is ${guestState.toLowerCase()}`}</p>
    </div>
  );
}

function NoPrimary({ vm }: { readonly vm: ProtectedVmView }): ReactNode {
  const isRefused = vm.status?.liveProtection?.phase === "Refused";
  const detail = isRefused ? "the VM could not be protected" : "no node reports running the VM";
  return <EmptySide role="Primary" detail={detail} />;
}

function StandbySide({ vm, isSynced }: SideProps): ReactNode {
  const standby = vm.status?.standby;
  if (standby === undefined) {
    return <EmptySide role="No standby" detail="failover is not possible" />;
  }
  const { lagMs } = readReplicationSummary(vm);
  const percent = findSyncPercent(vm);
  if (isSynced) {
    return (
      <div className="tw-side tw-side--standby">
        <p>Standby, in sync</p>
        <p className="tw-side__node">{standby.node}</p>
        <p className="tw-side__fact">
          {lagMs === undefined ? "every acknowledged checkpoint" : `${round(lagMs)} ms behind`}
        </p>
      </div>
    );
  }
  return <CopyingSide role="Standby, syncing" node={standby.node} percent={percent} />;
}

type CopyingProps = { readonly role: string; readonly node: string; readonly percent: number | undefined };

function CopyingSide({ role, node, percent }: CopyingProps): ReactNode {
  return (
    <div className="tw-side tw-side--syncing">
      <p>{role}</p>
      <p className="tw-side__node">{node}</p>
      <p className="tw-side__fact">
        {percent === undefined ? "the copy has not started" : `${Math.floor(percent)} % copied`}
      </p>
      {percent !== undefined && <progress value={percent} max="100" aria-label="Copy progress" />}
    </div>
  );
}

type EmptyProps = { readonly role: string; readonly node?: string | undefined; readonly detail: string };

function EmptySide({ role, node = "—", detail }: EmptyProps): ReactNode {
  return (
    <div className="tw-side tw-side--none">
      <p>{role}</p>
      <p className="tw-side__node">{node}</p>
      <p className="tw-side__fact">{detail}</p>
    </div>
  );
}

function ReplicationLinks({ vm, isSynced }: SideProps): ReactNode {
  const { primary, standby } = vm.status ?? {};
  if (primary === undefined || standby === undefined) {
    return (
      <div className="tw-between">
        <p className="tw-between__none">Not replicating</p>
      </div>
    );
  }
  const { links, epoch } = readReplicationSummary(vm);
  const checkpoint = epoch === undefined ? "checkpoints" : `checkpoint ${epoch.toLocaleString("en")}`;
  return (
    <div className="tw-between">
      <p>{isSynced ? checkpoint : "copying memory and disks"}</p>
      <ul className="tw-links">
        {links.length === 0 && <LinkLine isBusy />}
        {links.map((link) => (
          <LinkLine key={link.name} link={link} isBusy={link.carriesData === true} />
        ))}
      </ul>
    </div>
  );
}

export function LinkLine({ link, isBusy }: { readonly link?: SideLink; readonly isBusy: boolean }): ReactNode {
  const roundTrip = link?.rttMs === undefined ? "" : `, ${round(link.rttMs)} ms`;
  const state = link?.alive === false ? "down" : isBusy ? `in use${roundTrip}` : "ready";
  return (
    <li className={`tw-link${isBusy ? " tw-link--busy" : ""}${link?.alive === false ? " tw-link--down" : ""}`}>
      <span className="tw-link__line" aria-hidden="true" />
      {link !== undefined && (
        <span className="tw-link__name">
          {link.name} <span>{state}</span>
        </span>
      )}
    </li>
  );
}
