/** Lookup of a guest's current primary in the informer caches, which every operator replica maintains. */
import type { GuestPair } from "../../api/guest-pair.ts";
import { summarizePair } from "../../cluster/core/objects/pair-summary.ts";
import type { StreamSide } from "./core/stream-state.ts";
import { keyOf } from "../../platform/kube/kube-object.ts";
import { type ObjectCaches, findCachedPair } from "../../cluster/informers/object-caches.ts";

export type PrimaryLookup =
  | { readonly tag: "missing" }
  /** The guest is being created or is off, or this process has only just started. */
  | { readonly tag: "notRunning" }
  | { readonly tag: "running"; readonly pair: GuestPair; readonly side: StreamSide };

export type GuestSidesCaches = {
  readonly protectedVms: Pick<ObjectCaches["protectedVms"], "get" | "isSynced">;
  readonly pairs: Pick<ObjectCaches["pairs"], "get" | "listBy" | "onChange">;
  readonly vmis: Pick<ObjectCaches["vmis"], "get" | "onChange">;
};

export class GuestSides {
  readonly #caches: GuestSidesCaches;
  readonly #namespace: string;

  /** `namespace` is where GuestPairs are. */
  constructor(caches: GuestSidesCaches, namespace: string) {
    this.#caches = caches;
    this.#namespace = namespace;
  }

  find(namespace: string, name: string): PrimaryLookup {
    const protectedVm = this.#caches.protectedVms.get(keyOf({ namespace, name }));
    if (protectedVm === undefined) {
      return this.#caches.protectedVms.isSynced ? { tag: "missing" } : { tag: "notRunning" };
    }
    // The guest's name is not taken from the status, which others than the operator may write.
    const pair = findCachedPair(this.#caches, this.#namespace, protectedVm.metadata);
    const side = pair && this.#findSide(pair);
    return pair === undefined || side === undefined ? { tag: "notRunning" } : { tag: "running", pair, side };
  }

  /** Calls back when the result of {@link GuestSides.find} may have changed. Returns an unsubscribe function. */
  onChange({ metadata: { name } }: Pick<GuestPair, "metadata">, listener: () => void): () => void {
    const key = keyOf({ namespace: this.#namespace, name });
    const unsubscribePairs = this.#caches.pairs.onChange((change) => {
      if (change.key === key) {
        listener();
      }
    });
    const unsubscribeVmis = this.#caches.vmis.onChange((change) => {
      const sides = this.#caches.pairs.get(key)?.spec.sides ?? [];
      if (sides.some(({ vmi }) => keyOf(vmi) === change.key)) {
        listener();
      }
    });
    return () => {
      unsubscribePairs();
      unsubscribeVmis();
    };
  }

  #findSide(pair: GuestPair): StreamSide | undefined {
    const { primary } = summarizePair(pair);
    const side = pair.spec.sides.find(({ node }) => node === primary);
    return side && { node: side.node, vmi: side.vmi, uid: this.#caches.vmis.get(keyOf(side.vmi))?.metadata.uid };
  }
}
