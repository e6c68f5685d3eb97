/** The retired replicas whose generation the operator requests from a node; see operator/core/retirement/retired-review.ts. */
import type { GuestNotes } from "../../cluster/core/objects/guest-notes.ts";

export type RetiredRequest = { readonly namespace: string; readonly replica: string; readonly vmi: string };

export const listRetiredRequests = (notes: GuestNotes | undefined, node: string): readonly RetiredRequest[] =>
  (notes?.retired ?? []).flatMap(({ namespace, replica, review, ...note }) =>
    note.node === node && review?.vmi !== undefined ? [{ namespace, replica, vmi: review.vmi }] : [],
  );
