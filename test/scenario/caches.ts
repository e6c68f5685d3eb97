/**
 * The operator's informer caches. Each kind has its own watch, so each may lag by its own time. The real operator
 * (src/operator/kube-protected-vm-cluster.ts) guards some writes against that, and exactly those are guarded here.
 */
import { type Action, type DesiredPair, needsCurrentReports } from "../../src/cluster/core/guest/plan-types.ts";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { readText } from "../../src/lib/json-merge.ts";
import { StalePlanFailure } from "../../src/operator/protected-vm-reconciler.ts";
import type { SimulatedCluster } from "./cluster.ts";
import { isSameVersion } from "./parse-once.ts";

type Name = { readonly namespace?: string | undefined; readonly name: string };
type Listing = { readonly seconds: number; readonly objects: readonly ClusterObject[] };
/** The listings of the last seconds, of which the cache has the first. */
type Lag = { readonly seconds: number; listings: readonly Listing[] };

const isNamed = ({ metadata }: ClusterObject, { namespace = "", name }: Name): boolean =>
  metadata.name === name && (metadata.namespace ?? "") === namespace;

export class SimulatedCaches {
  readonly #cluster: SimulatedCluster;
  readonly #lags = new Map<string, Lag>();
  readonly #versions = new WeakMap<object, { readonly stored: ClusterObject; readonly cached: ClusterObject }>();
  #versionsCount = 0;
  #seen: readonly ClusterObject[] = [];

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  get isLagging(): boolean {
    return this.#lags.size > 0;
  }

  /** A cache never goes back in time, so it stands still until it is `seconds` behind. */
  setLag(kind: string, seconds: number): void {
    this.#lags.delete(kind);
    if (seconds > 0) {
      this.#lags.set(kind, { seconds, listings: [this.#list(kind)] });
    }
  }

  /** A new operator lists everything before its first plan. */
  relist(): void {
    this.#seen = [];
    for (const [kind, lag] of this.#lags) {
      lag.listings = [this.#list(kind)];
    }
  }

  /** Runs once a second, before the operator. */
  run(): void {
    for (const [kind, lag] of this.#lags) {
      const listings = [...lag.listings, this.#list(kind)];
      const arrived = listings.findLastIndex(({ seconds }) => seconds <= this.#cluster.seconds - lag.seconds);
      lag.listings = listings.slice(Math.max(arrived, 0));
    }
  }

  /** True if a watch has had an event since the last call. */
  takeEvents(): boolean {
    const [before, objects] = [this.#seen, this.#cluster.listKinds().flatMap((kind) => this.listKind(kind))];
    this.#seen = objects.map((object) => ({ ...object }));
    return objects.length !== before.length || before.some((old, index) => !isSameVersion(old, objects[index] ?? old));
  }

  listKind(kind: string): readonly ClusterObject[] {
    return this.#lags.get(kind)?.listings[0]?.objects ?? this.#cluster.listKind(kind);
  }

  get(kind: string, name: Name): ClusterObject | undefined {
    return this.#lags.has(kind)
      ? this.listKind(kind).find((object) => isNamed(object, name))
      : this.#cluster.get(kind, name);
  }

  /** The operator remembers the GuestPair that the API server returns for a write. */
  notePairWritten(): void {
    const lag = this.#lags.get("GuestPair");
    if (lag !== undefined) {
      lag.listings = [this.#list("GuestPair")];
    }
  }

  /** Throws if the real operator would plan again. Returns false if the API server would refuse a deletion. */
  admit(action: Action, pair: DesiredPair | undefined): boolean {
    if (action.tag === "deleteObject") {
      const { kind, name, uid, resourceVersion } = action;
      this.#assertCurrent("GuestPair", kind === "GuestPair" ? undefined : pair?.metadata);
      const isSameObject = uid === undefined || uid === this.#cluster.get(kind, name)?.metadata.uid;
      return isSameObject && this.#hasVersion(kind, name, resourceVersion);
    }
    if (action.tag === "applyPair" && pair !== undefined && needsCurrentReports(pair, action.pair)) {
      this.#assertCurrent("GuestPair", pair.metadata);
    }
    if (action.tag === "patchObject") {
      const resourceVersion = readText(action.patch, "metadata", "resourceVersion");
      this.#assertCurrent(action.kind, { ...action.name, resourceVersion });
    }
    return true;
  }

  #assertCurrent(kind: string, seen: (Name & { readonly resourceVersion?: string | undefined }) | undefined): void {
    if (seen !== undefined && !this.#hasVersion(kind, seen, seen.resourceVersion)) {
      throw new StalePlanFailure({ code: "Outdated" }, `${kind} ${seen.name} has changed`);
    }
  }

  /** Only the objects of a lagging cache have a version. */
  #hasVersion(kind: string, name: Name, resourceVersion: string | undefined): boolean {
    const stored = this.#cluster.get(kind, name);
    return (
      resourceVersion === undefined ||
      (stored !== undefined && this.#copy(stored).metadata.resourceVersion === resourceVersion)
    );
  }

  #list(kind: string): Listing {
    return { seconds: this.#cluster.seconds, objects: this.#cluster.listKind(kind).map((each) => this.#copy(each)) };
  }

  #copy(object: ClusterObject): ClusterObject {
    const known = this.#versions.get(object);
    if (known !== undefined && isSameVersion(known.stored, object)) {
      return known.cached;
    }
    this.#versionsCount += 1;
    const cached = { ...object, metadata: { ...object.metadata, resourceVersion: `${this.#versionsCount}` } };
    this.#versions.set(object, { stored: { ...object }, cached });
    return cached;
  }
}
