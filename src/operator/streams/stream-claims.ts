/**
 * Exclusive access to a guest's VNC or serial console: one Lease per open stream, because users reach any operator replica.
 *
 * KubeVirt lets the latest user disconnect the others. Here that takes an explicit request, and the disconnected user
 * learns by whom. The claim of a dead replica expires after 30 s by the replicas' wall clocks. With more clock skew
 * than that, the worst case is that a user is refused for longer, or disconnects another unintentionally.
 */
import type { GuestPair } from "../../api/guest-pair.ts";
import type { StreamKind } from "../../api/guest-streams.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { LeaseSpec } from "../../platform/kube/election-state.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { encodeMicroTime } from "../../platform/kube/micro-time.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type ClaimsCluster = Pick<Cluster, "read" | "create" | "replace" | "remove">;

export type StreamClaim = {
  readonly kind: StreamKind;
  readonly pair: Pick<GuestPair, "metadata">;
  readonly user: string;
  /** Identifies the connections of one window. */
  readonly session: string;
};

export type ClaimResult =
  /** `hadSession`: the same session, or one that is over, had the stream before; KubeVirt may not have noticed its end yet. */
  { readonly tag: "ours"; readonly hadSession: boolean } | { readonly tag: "taken"; readonly by: string };

type ClaimLease = KubeObject & { readonly spec?: LeaseSpec };

const leases = kindOf("coordination.k8s.io/v1", "Lease");
const USER_ANNOTATION = "twinrun.dev/user";
const LEASE_MS = 30_000;
const ATTEMPTS_MAX = 5;

export class StreamClaims {
  readonly #cluster: ClaimsCluster;
  readonly #namespace: string;
  readonly #nowMs: () => number;

  /** `namespace` is that of the installation, where GuestPairs are. */
  constructor(cluster: ClaimsCluster, namespace: string, nowMs: () => number = Date.now) {
    this.#cluster = cluster;
    this.#namespace = namespace;
    this.#nowMs = nowMs;
  }

  /** Takes the stream if it is free, or if the user asks to take it over. */
  async take(claim: StreamClaim, takesOver: boolean): Promise<ClaimResult> {
    return this.#write(claim, (lease) => takesOver || this.#isFree(lease, claim));
  }

  /** Renews the claim, or reports who has taken it. Every ten seconds is often enough. */
  async renew(claim: StreamClaim): Promise<ClaimResult> {
    return this.#write(claim, (lease) => lease?.spec?.holderIdentity === claim.session || this.#isFree(lease, claim));
  }

  /** Releases the stream, unless somebody has taken it. */
  async release(claim: StreamClaim): Promise<void> {
    const lease = await this.#read(claim);
    if (lease?.spec?.holderIdentity !== claim.session) {
      return;
    }
    const { resourceVersion } = lease.metadata;
    await this.#cluster.remove(this.#refOf(claim), { resourceVersion }).catch((error: unknown) => {
      if (!hasKubeCode(error, "Conflict")) {
        throw error;
      }
    });
  }

  #isFree(lease: ClaimLease | undefined, { session }: StreamClaim): boolean {
    const { holderIdentity = "", renewTime = "" } = lease?.spec ?? {};
    const silentForMs = elapsedSince(Date.parse(renewTime) || 0, this.#nowMs());
    return holderIdentity === "" || holderIdentity === session || silentForMs >= LEASE_MS;
  }

  async #write(claim: StreamClaim, mayTake: (lease: ClaimLease | undefined) => boolean): Promise<ClaimResult> {
    for (let attempt = 1; ; attempt += 1) {
      const lease = await this.#read(claim);
      if (!mayTake(lease)) {
        return { tag: "taken", by: lease?.metadata.annotations?.[USER_ANNOTATION] ?? "somebody" };
      }
      const next = this.#encode(claim, lease);
      try {
        await (lease === undefined ? this.#cluster.create(next) : this.#cluster.replace(next));
        return { tag: "ours", hadSession: lease !== undefined };
      } catch (error) {
        // Retry after a concurrent write.
        if (!hasKubeCode(error, "Conflict", "AlreadyExists", "NotFound") || attempt === ATTEMPTS_MAX) {
          throw error;
        }
      }
    }
  }

  #encode({ kind, pair, user, session }: StreamClaim, before: ClaimLease | undefined): ClaimLease {
    const now = encodeMicroTime(new Date(this.#nowMs()));
    const isRenewal = before?.spec?.holderIdentity === session;
    const { name, uid = "" } = pair.metadata;
    return {
      apiVersion: leases.apiVersion,
      kind: leases.kind,
      metadata: {
        name: nameOf(kind, name),
        namespace: this.#namespace,
        resourceVersion: before?.metadata.resourceVersion,
        annotations: { [USER_ANNOTATION]: user },
        // A Lease left by a dead replica is garbage-collected with the GuestPair.
        ownerReferences: [{ apiVersion: "twinrun.dev/v1alpha1", kind: "GuestPair", name, uid }],
      },
      spec: {
        holderIdentity: session,
        leaseDurationSeconds: LEASE_MS / 1_000,
        acquireTime: isRenewal ? before.spec.acquireTime : now,
        renewTime: now,
      },
    };
  }

  #read(claim: StreamClaim): Promise<ClaimLease | undefined> {
    return this.#cluster.read<ClaimLease>(this.#refOf(claim));
  }

  #refOf({ kind, pair }: StreamClaim) {
    return { kind: leases, namespace: this.#namespace, name: nameOf(kind, pair.metadata.name) };
  }
}

const nameOf = (kind: StreamKind, guest: string): string => `${kind}-${guest}`;
