/**
 * Status writer for retired replicas, which have no engine. It reports the generation that this node has stored for a VM, if that
 * still belongs to the requested replica, and withdraws the report when the request ends.
 */
import { API_VERSION } from "../api/custom-resource.ts";
import type { RetiredReport } from "../api/retired-volumes.ts";
import { parseNotes } from "../cluster/core/objects/guest-notes.ts";
import type { KubeObject } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { GenerationStore } from "../replication/engine/disks/generation-store.ts";
import { nodeRecordPathOf, readReplicaRecord, volumeSetOf } from "../replication/engine/volumes/record-reader.ts";
import { listRetiredRequests, type RetiredRequest } from "./core/retired-requests.ts";
import type { PairReporterOptions } from "./pair-reporter.ts";
import { isSameJson } from "../lib/json-merge.ts";
import { omitUndefined } from "../lib/omit-undefined.ts";

export type RetiredPair = Pick<KubeObject, "metadata"> & {
  readonly spec?: { readonly guest?: string } | undefined;
  /** What this node has reported. */
  readonly retiredReport?: RetiredReport | undefined;
};

type RetiredReporterOptions = Pick<PairReporterOptions, "node" | "applyStatus"> & {
  readonly stateDirectory: string;
  readonly listPairs: () => readonly RetiredPair[];
  readonly log: Log;
};

export class RetiredReporter {
  readonly #options: RetiredReporterOptions;
  /** A pair is a new object after each change, so the periodic reports of its replicas also cause the retries. */
  readonly #seen = new WeakSet<RetiredPair>();
  #isReporting = false;

  constructor(options: RetiredReporterOptions) {
    this.#options = options;
  }

  /** Call it whenever a pair has changed. Never rejects. */
  async update(): Promise<void> {
    if (this.#isReporting) {
      return;
    }
    this.#isReporting = true;
    const { listPairs, log } = this.#options;
    const findChanged = (): RetiredPair | undefined => listPairs().find((pair) => !this.#seen.has(pair));
    for (let pair = findChanged(); pair !== undefined; pair = findChanged()) {
      this.#seen.add(pair);
      try {
        await this.#report(pair);
      } catch (error) {
        log.warn({ error, guest: pair.metadata.name }, "cannot report a retired replica; trying again later");
      }
    }
    this.#isReporting = false;
  }

  async #report({ metadata, spec, retiredReport: written }: RetiredPair): Promise<void> {
    const { node, applyStatus } = this.#options;
    const requests = listRetiredRequests(parseNotes({ metadata }), node);
    const retired = requests.length === 0 || spec?.guest === undefined ? [] : await this.#read(spec.guest, requests);
    // A new replica on this node replaces the stored generation, but the report of the retired one remains true.
    const isRetained =
      retired.length === 0 && requests.some(({ replica, vmi }) => replica === written?.replica && vmi === written.vmi);
    if (!isRetained && !isSameJson(retired[0], written)) {
      const { namespace = "", name } = metadata;
      // Under the field manager of the node's present replica, each of the two reports would remove the other.
      await applyStatus(
        { apiVersion: API_VERSION, kind: "GuestPair", metadata: { namespace, name }, status: { retired } },
        `twinrun-retired-${node}`,
      );
    }
  }

  /** The copy in the replica record would not do, because it is written only after the VM has begun to run. */
  async #read(guest: string, requests: readonly RetiredRequest[]): Promise<RetiredReport[]> {
    const { node, stateDirectory, log } = this.#options;
    const store = new GenerationStore({ guest, node, stateDirectory, disks: [] }, log);
    const generation = await store.load();
    const request = requests.find(
      ({ namespace, replica }) =>
        volumeSetOf({ qemu: { tag: "pod", namespace, instance: replica }, disks: [] }) === store.volumeSet,
    );
    if (generation === undefined || request === undefined || store.volumeSet === undefined) {
      return [];
    }
    const record = await readReplicaRecord(nodeRecordPathOf({ guest, node, stateDirectory }, store.volumeSet));
    const { replica, vmi } = request;
    return [{ node, replica, vmi, generation, ...omitUndefined({ serial: record?.provenance?.primary }) }];
  }
}
