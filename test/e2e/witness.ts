/**
 * A protected guest and its verifying client, which holds four connections without reconnecting and counts lost,
 * duplicated and reordered replies. The guest must be protected again after each injected fault.
 */
import { expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProtectedVm } from "../../src/api/protected-vm.ts";
import { assert } from "../../src/lib/assert.ts";
import { type Client, startClient } from "../lab/clients/client-process.ts";
import type { ClientResult } from "../lab/clients/client-session.ts";
import type { CountedOptions } from "../lab/clients/counted.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { buildProtectedGuest, type ManifestOptions } from "./guest-manifests.ts";
import type { Platform } from "./platform.ts";

/** Jest's describe if the platform's tools are installed. Otherwise it skips the tests, with installation advice. */
export const describeOnCluster = (file: string): ReturnType<typeof describeWith> =>
  describeWith(requiredPrograms, file);

const requiredPrograms = [
  ...(["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] as const),
  ...(["kubelet", "kube-proxy", "kubectl", "helm"] as const),
];

/** The timeout for one fault, including the recovery. */
export const faultMsMax = 600_000;
/** The timeout for starting a platform. The first run builds images, later ones take a minute. */
export const setUpMsMax = 1_500_000;
/** Longer than any survivable outage. */
const STALL_MS = 180_000;
const CONNECT_TIMEOUT_MS = 150_000;
const DEFAULT_REPLIES_COUNT = 100;
const CONNECTIONS = 4;

const startedAtMs = performance.now();

/** Logs a line with the elapsed time. */
export function log(line: string): void {
  process.stderr.write(`[${((performance.now() - startedAtMs) / 1000).toFixed(1).padStart(7)} s] ${line}\n`);
}

export type FaultContext = {
  readonly platform: Platform;
  readonly guest: string;
  readonly primary: string;
  readonly standby: string;
};

export type ClusterFault = {
  readonly what: string;
  readonly inject: (context: FaultContext) => Promise<void>;
  /** The node that runs the guest afterwards: the same one, the former standby, or either. */
  readonly ends: "there" | "elsewhere" | "anywhere";
};

export class ClusterWitness {
  readonly #platform: Platform;
  readonly #guest: string;
  readonly #client: Client;

  private constructor(platform: Platform, guest: string, client: Client) {
    this.#platform = platform;
    this.#guest = guest;
    this.#client = client;
  }

  /** Resolves when the guest is protected and has answered a while. */
  static async start(platform: Platform, manifest: ManifestOptions): Promise<ClusterWitness> {
    await platform.apply(buildProtectedGuest(manifest));
    await platform.waitUntilReady(manifest.name, faultMsMax / 2);
    return ClusterWitness.watch(platform, manifest);
  }

  /** Attaches to an existing guest. Resolves after its first replies. */
  static async watch(
    platform: Platform,
    manifest: Pick<ManifestOptions, "name" | "address" | "disks">,
    options: Pick<CountedOptions, "disksCount" | "firstConnection" | "memoryOnly" | "stallMs" | "thinkMs"> = {},
  ): Promise<ClusterWitness> {
    const client = startClient(platform.lab, "counted", {
      host: manifest.address,
      connectionsCount: CONNECTIONS,
      thinkMs: 50,
      stallMs: STALL_MS,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      disksCount: manifest.disks === "pod" ? 2 : 1,
      ...options,
    });
    const witness = new ClusterWitness(platform, manifest.name, client);
    await witness.waitForReplies();
    return witness;
  }

  /** Waits until the guest is protected, and returns its placement. */
  async readContext(): Promise<FaultContext> {
    const { status } = await this.#platform.waitUntilReady(this.#guest, faultMsMax / 2);
    const [primary, standby] = [status?.primary?.node ?? "", status?.standby?.node ?? ""];
    return { platform: this.#platform, guest: this.#guest, primary, standby };
  }

  /** Injects the fault, then waits until the guest is protected on the expected node and replies. */
  async injectAndRecover({ what, inject, ends }: ClusterFault): Promise<ProtectedVm> {
    const context = await this.readContext();
    const { primary, standby } = context;
    await inject(context);
    log(`${what}: injected with primary ${primary} (standby ${standby})`);
    // Right after a fault the status is still stale.
    await sleep(2_000);
    const after = await this.#waitUntilProtected(
      ends === "anywhere" ? undefined : { there: primary, elsewhere: standby }[ends],
    );
    log(`${what}: protected again, on ${after.status?.primary?.node ?? "no node"}`);
    await this.waitForReplies();
    return after;
  }

  async #waitUntilProtected(primary: string | undefined): Promise<ProtectedVm> {
    const vm = await this.#platform.waitUntilReady(this.#guest, faultMsMax / 2);
    return primary === undefined
      ? vm
      : await this.#platform.waitForProtectedVm(this.#guest, ({ status }) => status?.primary?.node === primary);
  }

  /** Waits for `count` more replies, limited by the client's stall timeout. */
  async waitForReplies(count = DEFAULT_REPLIES_COUNT): Promise<void> {
    const { repliesCount } = this.#client.progress;
    while (this.#client.progress.repliesCount < repliesCount + count) {
      assert(this.#client.progress.faultsCount === 0, "the client has seen no fault");
      await Promise.race([sleep(100), this.#client.result.then(() => assert(false, "the client has not ended"))]);
    }
  }

  get repliesCount(): number {
    return this.#client.progress.repliesCount;
  }

  /** The number of writes that each connection has seen confirmed so far. */
  get confirmedCounts(): readonly number[] {
    return this.#client.progress.acknowledged;
  }

  /** Waits until no reply has arrived for `forMs`, so that replies in flight have drained. */
  async waitForSilence(forMs: number): Promise<void> {
    for (let before = NaN; this.repliesCount !== before;) {
      before = this.repliesCount;
      await sleep(forMs);
    }
  }

  async stop(): Promise<ClientResult> {
    const result = await this.#client.stop();
    log(`${result.repliesCount} replies, longest wait ${result.longestGap?.ms ?? 0} ms`);
    return result;
  }

  /** For a guest that has lost its connections in a reboot. Returns the number of acknowledged writes on each. */
  async abandon(): Promise<readonly number[]> {
    return (await this.#client.stop("abandon")).acknowledged;
  }

  /** Stops the client and checks the entire run. */
  async expectNothingLost(): Promise<void> {
    expect(await this.stop()).toMatchObject({ faults: [], connectionsSurvived: CONNECTIONS });
  }
}

/** Takes a getter, because the witness is started by an earlier test. */
export function testNothingLost(witness: () => ClusterWitness): void {
  test(
    "in the end no reply was lost, duplicated or reordered, and no connection broke",
    async () => {
      await witness().expectNothingLost();
    },
    faultMsMax,
  );
}
