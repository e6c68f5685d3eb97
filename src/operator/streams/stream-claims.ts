/**
 * Who has the screen or the serial line of a guest: one Lease for each open stream, because users reach any replica of the operator.
 *
 * KubeVirt would let the latest user throw out the others. Here that takes an explicit request, and the user who is
 * thrown out learns by whom. A claim that is not renewed, since its replica died, counts for half a minute. Replicas compare their
 * wall clocks for that: if these differ more, a user is refused for longer, or throws out another one unasked, and nothing worse.
 */
import { type GuestPair } from "../../api/guest-pair.ts";
import { type StreamKind } from "../../api/guest-streams.ts";
import { type Cluster } from "../../platform/kube/cluster.ts";
import { type LeaseSpec } from "../../platform/kube/election-state.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import { encodeMicroTime } from "../../platform/kube/micro-time.ts";
import { elapsedSince } from "../../lib/elapsed.ts";

export type ClaimsCluster = Pick<Cluster, "read" | "create" | "replace" | "remove">;

export type StreamClaim = {
  readonly kind: StreamKind;
  readonly pair: Pick<GuestPair, "metadata">;
  readonly user: string;
  /** Tells the connections of one window from all others. */
  readonly session: string;
};

export type ClaimAnswer =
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
  async take(claim: StreamClaim, takesOver: boolean): Promise<ClaimAnswer> {
    return this.#write(claim, (lease) => takesOver || this.#isFree(lease, claim));
  }

  /** Keeps the claim; tells when somebody has taken it. Every ten seconds is often enough. */
  async renew(claim: StreamClaim): Promise<ClaimAnswer> {
    return this.#write(claim, (lease) => lease?.spec?.holderIdentity === claim.session || this.#isFree(lease, claim));
  }

  /** Gives the stream back, unless somebody has taken it. */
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

  async #write(claim: StreamClaim, mayTake: (lease: ClaimLease | undefined) => boolean): Promise<ClaimAnswer> {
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
        // Somebody else has written it in the same moment: look again.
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
        // What a replica leaves behind that dies goes with the guest.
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
