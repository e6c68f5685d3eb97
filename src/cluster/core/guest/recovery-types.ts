/** Observed state and planned steps of a recovery from the vault. */
import type { Json } from "../../../lib/json-merge.ts";
import type { ObjectName } from "../objects/cluster-objects.ts";
import type {
  ClusterTest,
  StoredGuest,
  FailbackProgress,
  ClusterFailbackRequest,
} from "../../../replication/core/journal/recovery-spec.ts";

/** The local vault, and the settings that a pod needs to read from it. */
export type VaultSite = {
  readonly host: string;
  readonly port: number;
  /** The Secret with the operator's ca.crt, tls.crt and tls.key, in the namespace of the installation. */
  readonly tlsSecret: string;
  readonly image: string;
  readonly pullSecrets: readonly string[];
};

export type VaultQueryResult =
  | {
      readonly tag: "listed";
      readonly atMs: number;
      /** Guests with the requested name. */
      readonly guests: readonly StoredGuest[];
      /** The query's filters. */
      readonly uid?: string | undefined;
      readonly point?: number | undefined;
      /** Sources whose VMs may be recovered in the ProtectedVM's namespace; see recovery-consent.ts. */
      readonly sources: readonly string[];
      /** The Secrets of that namespace that recovered probes may use; see source-protection.ts. */
      readonly probeSecrets: readonly string[];
      /** Set once the vault has recorded that the guest runs at this site. */
      readonly started?: { readonly uid: string; readonly generation: number } | undefined;
    }
  | { readonly tag: "failed"; readonly atMs: number; readonly message: string };

/** Result of the last request for the failback with this ID. */
export type FailbackStepResult = { readonly id: string; readonly step: FailbackStep["tag"]; readonly atMs: number } & (
  | { readonly tag: "told"; readonly progress: FailbackProgress; readonly vault: Pick<VaultSite, "host" | "port"> }
  | { readonly tag: "failed"; readonly message: string }
);

/** `uid` identifies the guest at the vault, and `id` its failback. */
export type FailbackStep =
  | ({ readonly tag: "followReturn"; readonly id: string; readonly uid: string } & Pick<
      ClusterFailbackRequest,
      "generation" | "disks"
    >)
  | { readonly tag: "callOffReturn"; readonly id: string; readonly uid: string };

export type ObservedRecovery = {
  /** The ProtectedVM's own VM template. */
  readonly template: Json | undefined;
  /** Undefined in an installation without a vault. */
  readonly site: VaultSite | undefined;
  /** Undefined until the vault has been queried. */
  readonly response: VaultQueryResult | undefined;
  readonly failbackResult?: FailbackStepResult | undefined;
  /** The last request to pin a point. */
  readonly pinned?: { readonly point: number; readonly atMs: number } | undefined;
  /** The last test result sent to the vault: the time of the test, the time of the attempt, and whether it was stored. */
  readonly reportedTest?: { readonly at: string; readonly atMs: number; readonly isStored: boolean } | undefined;
  /** Set once the settings from the source site were added to the ProtectedVM, or the API server has refused them. */
  readonly settings?: { readonly refusal?: string | undefined } | undefined;
  /** Bytes restored so far, by restore pod. */
  readonly restoredBytes: ReadonlyMap<string, number>;
  /** Network isolation of a test. `open`: another NetworkPolicy allows traffic. */
  readonly isolation: { readonly tag: "closed" } | { readonly tag: "open"; readonly policy: string } | undefined;
};

/** The local vault, for restoring a disk of a protected VM into a new claim. */
export type ObservedCopy = Pick<ObservedRecovery, "pinned" | "restoredBytes"> & {
  readonly site: VaultSite;
  /** The last response to `listOwnPoints`. */
  readonly listing: PointListing | undefined;
};

export type PointListing = { readonly task: string; readonly atMs: number } & (
  | { readonly tag: "listed"; readonly guests: readonly StoredGuest[] }
  | { readonly tag: "failed"; readonly message: string }
);

/** All steps are idempotent. */
export type RecoveryStep =
  | FailbackStep
  | { readonly tag: "askVault"; readonly guest: string; readonly uid?: string | undefined; readonly point?: number }
  /**
   * Notifies the vault that the guest now runs here, then lists its points again. With `isPlanned`, the vault waits for
   * the source to shut the guest down and send its final point.
   */
  | {
      readonly tag: "supersedeSource";
      readonly guest: string;
      readonly site: string;
      readonly uid: string;
      readonly reason: string;
      readonly isPlanned: boolean;
    }
  /** Lists a protected VM's points up to this one. It needs no consent, because `guest` is the VM's own name. */
  | { readonly tag: "listOwnPoints"; readonly task: string; readonly guest: string; readonly point: number }
  /** Keeps the vault from merging the point while volumes are restored from it. */
  | { readonly tag: "pinPoint"; readonly uid: string; readonly point: number }
  /** Stores a test result at the vault, so that it outlives the ProtectedVM. */
  | { readonly tag: "tellTest"; readonly uid: string; readonly test: Omit<ClusterTest, "by"> }
  /** Adds these fields to the spec of the ProtectedVM. */
  | { readonly tag: "restoreSettings"; readonly settings: Json }
  | { readonly tag: "readFilledBytes"; readonly pod: string }
  /** Rebinds a claim's volume to another claim, which need not exist yet. */
  | { readonly tag: "moveVolume"; readonly volume: string; readonly from: ObjectName; readonly to: ObjectName }
  | { readonly tag: "removePod"; readonly name: string }
  /** Blocks all ingress and egress for pods with this label. */
  | { readonly tag: "isolate"; readonly name: ObjectName; readonly label: string }
  | { readonly tag: "removeIsolation"; readonly name: ObjectName };

/** A step that results in a {@link VaultQueryResult}. */
export type VaultQueryStep = Extract<RecoveryStep, { readonly tag: "askVault" | "supersedeSource" }> & {
  readonly site?: string;
  readonly point?: number;
};
