/** What the operator knows of a guest that is recovered besides its objects, and what it can do about it. See decide/recovery. */
import { type Json } from "../../../lib/json-merge.ts";
import { type ObjectName } from "../objects/cluster-objects.ts";
import {
  type ClusterTest,
  type KeptGuest,
  type ReturnProgress,
  type ReturnWanted,
} from "../../../replication/core/journal/recovery-order.ts";

/** The vault of this site, and what it takes to read from it in a pod. */
export type VaultSite = {
  readonly host: string;
  readonly port: number;
  /** The Secret with the operator's ca.crt, tls.crt and tls.key, in the namespace of the installation. */
  readonly tlsSecret: string;
  readonly image: string;
  readonly pullSecrets: readonly string[];
};

export type VaultAnswer =
  | {
      readonly tag: "listed";
      readonly atMs: number;
      /** Guests of the name that was asked for. */
      readonly guests: readonly KeptGuest[];
      /** What the request was restricted to. */
      readonly uid?: string | undefined;
      readonly point?: number | undefined;
      /** Whose VMs may be recovered in the namespace of the ProtectedVM; see recovery-consent.ts. */
      readonly sources: readonly string[];
      /** The guest runs here by now, as far as the vault is concerned. */
      readonly started?: { readonly uid: string; readonly generation: number } | undefined;
    }
  | { readonly tag: "failed"; readonly atMs: number; readonly message: string };

/** What came of the last question about the return with this id. */
export type ReturnAnswer = { readonly id: string; readonly asked: ReturnStep["tag"]; readonly atMs: number } & (
  | { readonly tag: "told"; readonly progress: ReturnProgress; readonly vault: Pick<VaultSite, "host" | "port"> }
  | { readonly tag: "failed"; readonly message: string }
);

/** `uid` is that of the guest at the vault, `id` that of its return. */
export type ReturnStep =
  | ({ readonly tag: "followReturn"; readonly id: string; readonly uid: string } & Pick<
      ReturnWanted,
      "generation" | "disks"
    >)
  | { readonly tag: "callOffReturn"; readonly id: string; readonly uid: string; readonly unlessOvertaken?: boolean };

export type RecoveryFacts = {
  /** What the ProtectedVM says itself of the machine. */
  readonly template: Json | undefined;
  /** Undefined in an installation without a vault. */
  readonly site: VaultSite | undefined;
  /** The vault's answer; undefined until the vault was asked. */
  readonly answer: VaultAnswer | undefined;
  readonly returnAnswer?: ReturnAnswer | undefined;
  /** When the vault was last asked to pin a point, and which. */
  readonly pinned?: { readonly point: number; readonly atMs: number } | undefined;
  /** The time of the test whose result the vault was last told, when that was tried, and whether the vault has it. */
  readonly toldTest?: { readonly at: string; readonly atMs: number; readonly isKept: boolean } | undefined;
  /** How many bytes of a disk are there, by the pod that fills it. */
  readonly filledBytes: ReadonlyMap<string, number>;
  /** The network of a test. `open`: another NetworkPolicy lets something through. */
  readonly isolation: { readonly tag: "closed" } | { readonly tag: "open"; readonly policy: string } | undefined;
};

/** Every step may be repeated without harm. */
export type RecoveryStep =
  | ReturnStep
  | { readonly tag: "askVault"; readonly guest: string; readonly uid?: string | undefined; readonly point?: number }
  /**
   * Tells the vault that the guest runs here from now on, then asks it for the guest's points once more. `isPlanned`: its source
   * stops it in order and sends its last point before the vault agrees.
   */
  | {
      readonly tag: "supersedeSource";
      readonly guest: string;
      readonly site: string;
      readonly uid: string;
      readonly reason: string;
      readonly isPlanned: boolean;
    }
  /** Keeps the vault from merging the point while volumes are filled from it. */
  | { readonly tag: "pinPoint"; readonly uid: string; readonly point: number }
  /** Gives the vault the result of a test, which would otherwise go with the ProtectedVM. */
  | { readonly tag: "tellTest"; readonly uid: string; readonly test: Omit<ClusterTest, "by"> }
  | { readonly tag: "readFilledBytes"; readonly pod: string }
  /** Gives the volume behind one claim to another one, which need not exist yet. */
  | { readonly tag: "moveVolume"; readonly volume: string; readonly from: ObjectName; readonly to: ObjectName }
  | { readonly tag: "removePod"; readonly name: string }
  /** Lets nothing into the pods with this label, and nothing out. */
  | { readonly tag: "isolate"; readonly name: ObjectName; readonly label: string }
  | { readonly tag: "removeIsolation"; readonly name: ObjectName };

/** A step that results in a {@link VaultAnswer}. */
export type VaultQuestion = Extract<RecoveryStep, { readonly tag: "askVault" | "supersedeSource" }> & {
  readonly site?: string;
  readonly point?: number;
};
