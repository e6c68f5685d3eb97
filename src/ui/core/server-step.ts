/** What the planners of a server's replacement return; see server-replacement.ts. */
import type { ClusterObject } from "../../cluster/core/objects/cluster-objects.ts";
import type { ConfirmationPrompt } from "../../lib/confirmation.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { ReplacementBasis } from "../api/console-protocol.ts";
import type { WaitStep } from "./requests.ts";

export type ReplacementOffer =
  | { readonly tag: "refused"; readonly message: string }
  | { readonly tag: "possible"; readonly confirmation: ConfirmationPrompt; readonly basis: ReplacementBasis };

type ActionTarget = {
  readonly kind: "node" | "protectedVm" | "configMap" | "claim" | "dataVolume" | "volume" | "statefulSet" | "pod";
  readonly namespace?: string | undefined;
  readonly name: string;
};

/** `done` reports the action to the user. */
export type ServerAction = { readonly done?: string } & (
  | { readonly tag: "create"; readonly object: ClusterObject & { readonly data?: Json } }
  | { readonly tag: "patch"; readonly target: ActionTarget; readonly patch: Json }
  | { readonly tag: "remove"; readonly target: ActionTarget; readonly uid: string | undefined }
  | { readonly tag: "etcdctl"; readonly pod: string; readonly args: readonly string[] }
  | { readonly tag: "forceSole"; readonly node: string }
);

export type ReplacementStep = WaitStep & {
  readonly actions: readonly ServerAction[];
  /** Replaces the basis once all actions have succeeded. */
  readonly basis?: ReplacementBasis;
};
