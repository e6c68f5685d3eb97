/** The CD drives of a simulated cluster. Both replicas have the same CD, until the VM boots from a stop. */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import { hasCdDrive } from "../../src/cluster/core/guest/machine-pinning.ts";
import type { ClusterObject, Vmi } from "../../src/cluster/core/objects/cluster-objects.ts";
import { readObjects, readPath } from "../../src/lib/json-merge.ts";
import type { CdReport, CdRequest } from "../../src/replication/core/cd-change.ts";

type Replica = {
  /** Undefined unless the VM runs on this node. */
  readonly vmi: Vmi | undefined;
  /** What the agents of both nodes pass to their engines. */
  readonly readRequests: () => readonly (CdRequest | undefined)[];
  readonly listPods: () => readonly ClusterObject[];
};

const isRunning = (pod: ClusterObject): boolean =>
  readObjects(pod, "status", "containerStatuses").some((each) => readPath(each, "state", "running") !== undefined);

export class SimulatedCdDrives {
  /** The guest OS has locked the tray. */
  isLocked = false;
  /** False for agents of release 0.4.0. */
  isReported = true;
  readonly #inserted = new Map<string, string | undefined>();

  report({ spec }: GuestPair, { vmi, readRequests, listPods }: Replica): CdReport | undefined {
    if (vmi === undefined || !hasCdDrive(vmi) || !this.isReported) {
      return undefined;
    }
    const run = `${spec.guest} ${spec.power?.cycle ?? 0}`;
    const requests = readRequests();
    const [claim, request] = [this.#inserted.get(run), requests[0]?.claim];
    const hasImage = listPods().some(
      (pod) => isRunning(pod) && requests.some((each) => each?.pod === pod.metadata.uid),
    );
    if (claim === request || (request !== undefined && !hasImage)) {
      return { claim };
    }
    if (this.isLocked) {
      return { claim, request, message: "the guest OS has locked the tray", isBlocked: true };
    }
    this.#inserted.set(run, request);
    return { claim: request };
  }
}
