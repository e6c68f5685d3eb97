/** Creates the parts of an engine that keep the records of its volumes. */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { readBootId } from "../../platform/linux/linux-process.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { EngineConfig } from "../core/assignment.ts";
import type { Side } from "../core/side-state.ts";
import { ChangeTracking } from "./changes/change-tracking.ts";
import type { OverwritePermits } from "./disks/disk-permits.ts";
import type { GenerationStore } from "./disks/generation-store.ts";
import type { AttachedGuest } from "./guest/attached-guest.ts";
import type { Links } from "./session/links.ts";
import type { Sessions } from "./session/sessions.ts";
import { ReplicaVolumes } from "./volumes/replica-volumes.ts";

type VolumeParts = {
  readonly config: EngineConfig;
  readonly side: Side;
  readonly generations: GenerationStore;
  readonly volumes: ReplicaVolumes;
  readonly attached: AttachedGuest;
  readonly links: Links;
  readonly sessions: Sessions;
  readonly overwrites: OverwritePermits;
  readonly log: Log;
};

export function createReplicaVolumes(parts: VolumeParts): ReplicaVolumes {
  const { config, generations, log } = parts;
  // A node that is a container shares its kernel's boot ID, but gets a new run directory when it starts.
  const runDirectory = statSync(dirname(config.runDirectory), { throwIfNoEntry: false });
  const boot = [readBootId(), runDirectory?.ino, runDirectory?.birthtimeMs].join("/");
  return new ReplicaVolumes({
    replica: config,
    generations,
    side: () => parts.side,
    boot,
    claims: () => parts.config.claims,
    log,
  });
}

export function createChangeTracking(parts: VolumeParts): ChangeTracking {
  return new ChangeTracking({
    config: () => parts.config,
    attached: parts.attached,
    links: parts.links,
    side: () => parts.side,
    reception: () => parts.sessions.reception,
    permits: () => parts.overwrites.permitInSync(),
    isVolumeLost: (disk) => parts.volumes.wasFoundLost(disk),
    readVolumeId: (disk) => parts.volumes.content?.volumes.find(({ name }) => name === disk)?.id,
    log: parts.log,
  });
}
