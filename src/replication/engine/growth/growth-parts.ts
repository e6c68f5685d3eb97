/** What the primary and the standby share for growing a disk; see disk-growth.ts. */
import { measureDisk, type OpenedDisk } from "../../../platform/memory/block-device.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import type { Side, SideEvent } from "../../core/side-state.ts";
import { readImageCapacity } from "../../../platform/linux/image-space.ts";
import type { EngineRecovery } from "../engine-recovery.ts";
import type { FailPoints } from "../fail-point.ts";
import type { AttachedGuest } from "../guest/attached-guest.ts";
import type { Links } from "../session/links.ts";
import type { Sessions } from "../session/sessions.ts";

/** The components of the engine. `config` and `side` change, so they are read for each use. */
export type GrowthParts = {
  readonly config: EngineConfig;
  readonly side: Side;
  readonly attached: AttachedGuest;
  readonly sessions: Sessions;
  readonly links: Links;
  readonly recovery: EngineRecovery;
  readonly quorums: { readonly reachable: boolean };
  readonly failPoints: FailPoints;
  readonly log: Log;
  readonly post: (event: SideEvent) => void;
};

const MIB = 2 ** 20;

/** The requested size of a disk; 0 if there is none. */
export const findRequestedBytes = ({ diskSizes = [] }: EngineConfig, id: string): number =>
  Math.ceil((diskSizes.find((disk) => disk.id === id)?.bytes ?? 0) / MIB) * MIB;

/** The size to which a disk can grow on its volume. */
export const readDiskCapacity = (disk: OpenedDisk): number =>
  disk.isDevice ? measureDisk(disk) : readImageCapacity(`/proc/self/fd/${disk.file.fd}`);
