/** Ablations: remove one layer's own stats from a round, but not those that show its symptoms elsewhere. */
import type { Layer } from "../../src/api/monitoring-status.ts";
import type { SideStats } from "../../src/monitoring/api/node-stats.ts";
import type { MeasuredSide, MonitoringRound } from "../../src/monitoring/core/slowdown/monitoring-round.ts";

type Ablation = (round: MonitoringRound) => MonitoringRound;
type Alter = (measured: MeasuredSide) => MeasuredSide;

const onPrimary =
  (alter: Alter): Ablation =>
  (round) => ({ ...round, primary: round.primary && alter(round.primary) });
const onStandby =
  (alter: Alter): Ablation =>
  (round) => ({ ...round, standby: round.standby && alter(round.standby) });
const onBoth =
  (alter: Alter): Ablation =>
  (round) =>
    onPrimary(alter)(onStandby(alter)(round));

const without =
  (side: Partial<SideStats>, node: Partial<MeasuredSide["node"]> = {}): Alter =>
  (measured) => ({
    ...measured,
    node: { ...measured.node, ...node },
    side: { ...measured.side, ...side },
  });

const withoutLinks: Alter = (measured) => {
  const { checkpoints } = measured.side;
  const phases = Object.entries(checkpoints?.phases ?? {}).filter(([name]) => !["ship", "acknowledge"].includes(name));
  return without({
    links: undefined,
    checkpoints: checkpoints && { ...checkpoints, phases: Object.fromEntries(phases) },
  })(measured);
};

export const ABLATIONS: Readonly<Record<Layer, Ablation>> = {
  ClientLink: (round) => ({ ...round, probed: { ...round.probed, pathMs: [] } }),
  Dependency: (round) => ({ ...round, dependencies: {}, probed: { ...round.probed, services: {} } }),
  GuestLoad: onPrimary(without({ vcpus: undefined })),
  GuestMemory: onPrimary(without({ checkpoints: undefined, memory: undefined })),
  ProcessorLimit: onPrimary(without({ limit: undefined })),
  NodeProcessor: onPrimary(without({ vcpus: undefined, mainLoop: undefined }, { pressure: undefined })),
  Engine: onBoth(without({ engine: undefined })),
  Disk: onPrimary(without({ disks: undefined })),
  StandbyDisk: onStandby(without({ disks: undefined })),
  ReplicationLink: onBoth(withoutLinks),
  Resync: onBoth(without({}, { resyncs: undefined })),
};
