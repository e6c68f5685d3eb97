/** Shared benchmark harness: protected and unprotected VMs, client loads with their samples, and time scaling. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { runClient, type ClientOptions } from "../lab/clients/client-process.ts";
import type { ClientResult } from "../lab/clients/client-session.ts";
import { waitForPostgres } from "../lab/clients/pgbench.ts";
import { createCluster, quickFailover, type Cluster, type ClusterOptions } from "../lab/cluster.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import type { GuestImage, GuestKind, GuestOptions } from "../lab/guests.ts";
import type { Lab } from "../lab/hosts.ts";
import { placeGuest, startUnprotected, type GuestRequest, type PlacedGuest } from "../lab/placement.ts";
import { startCpuMeter, type CpuShares } from "./cpu-time.ts";
import {
  readClientSamples,
  readEngineSamples,
  type EngineSamples,
  type Interval,
  type TimedSample,
} from "./samples.ts";

export type Load = { readonly result: ClientResult; readonly samples: readonly TimedSample[] };

/** Overrides of the default hardware of a VM kind. */
export type GuestHardware = {
  readonly vcpuCount?: number;
  readonly disksCount?: number;
  readonly options?: Partial<Omit<GuestOptions, "firmware">>;
};

/** `index` numbers the VMs of a lab from 0. */
type PlaceOptions = GuestHardware & { readonly index?: number; readonly image?: GuestImage } & Pick<
    GuestRequest,
    "firmware"
  >;

export type ProtectOptions = Pick<ClusterOptions, "checkpoint" | "failover" | "mode" | "shim" | "sourceTree" | "store">;

export type Measured<T> = {
  readonly value: T;
  readonly engine: EngineSamples;
  readonly seconds: number;
  readonly processor: CpuShares;
};

const bootTimeoutMs = 300_000;
const protectTimeoutMs = 300_000;

export class Bench {
  readonly log: (line: string) => void;
  /** The release or commit that the native parts compare with. 0.3.0 is the last that checkpoints through QEMU's monitor. */
  baseline = "0.3.0";
  readonly #images: Readonly<Record<GuestKind, GuestImage>>;
  readonly #timeFactor: number;
  #loadsCount = 0;

  /** A `timeFactor` below 1 is for testing the benchmark itself. */
  constructor(images: Readonly<Record<GuestKind, GuestImage>>, timeFactor: number, log: (line: string) => void) {
    this.#images = images;
    this.#timeFactor = timeFactor;
    this.log = log;
  }

  durationMs(seconds: number): number {
    return Math.max(3000, seconds * 1000 * this.#timeFactor);
  }

  count(times: number): number {
    return Math.max(2, Math.round(times * this.#timeFactor));
  }

  place(lab: Lab, kind: GuestKind, name: string, place: PlaceOptions = {}): PlacedGuest {
    const { index = 0, disksCount = 1, vcpuCount, image = this.#images[kind] } = place;
    const options = {
      kubevirtDevices: true as const,
      ...place.options,
      ...(vcpuCount === undefined ? {} : { vcpuCount }),
    };
    return placeGuest(lab, { ...place, name, kind, image, index, disksCount, options }, "a");
  }

  /** Runs `body` against unprotected VMs, then kills them. */
  async withUnprotected<T>(lab: Lab, guests: readonly PlacedGuest[], body: () => Promise<T>): Promise<T> {
    const qemus = guests.map((guest) => startUnprotected(lab, guest, "a"));
    const ended = Promise.all(qemus.map((qemu) => new Promise((resolve) => qemu.once("exit", resolve))));
    try {
      await Promise.all(guests.map((guest) => this.waitForServices(lab, guest)));
      return await body();
    } finally {
      qemus.forEach((qemu) => qemu.kill("SIGKILL"));
      await ended;
    }
  }

  /** Starts the cluster and waits until every VM is protected. */
  async protect(lab: Lab, guests: readonly PlacedGuest[], options: ProtectOptions = {}): Promise<Cluster> {
    const cluster = await this.prepare(lab, guests, options);
    cluster.start();
    await Promise.all(guests.map((guest) => this.waitForServices(lab, guest)));
    await cluster.waitUntilProtected(protectTimeoutMs);
    return cluster;
  }

  /** The cluster of {@link protect}, not started. */
  prepare(lab: Lab, guests: readonly PlacedGuest[], options: ProtectOptions): Promise<Cluster> {
    return createCluster(lab, {
      guests,
      firstPrimary: "a",
      failover: quickFailover,
      environment: { TWINRUN_SAMPLES: engineSamplesPath(lab) },
      ...options,
    });
  }

  async waitForServices(lab: Lab, guest: PlacedGuest): Promise<void> {
    await waitForGuest(guest, bootTimeoutMs);
    if (guest.kind === "debian") {
      await waitForPostgres(lab, guest.address, bootTimeoutMs);
      await sleep(3000); // Lets systemd finish booting before the load starts.
    }
  }

  /** Runs a client for a fixed time. Any fault that it sees invalidates the measurement. */
  async run<Kind extends keyof ClientOptions>(
    lab: Lab,
    kind: Kind,
    options: ClientOptions[Kind],
    seconds: number,
  ): Promise<Load> {
    this.#loadsCount += 1;
    const samplesPath = join(lab.logDirectory, `load-${this.#loadsCount}-${kind}.samples`);
    const result = await runClient(lab, kind, { ...options, samplesPath }, this.durationMs(seconds));
    assert(result.faults.length === 0 && result.repliesCount > 0, `${kind} saw faults: ${JSON.stringify(result)}`);
    return { result, samples: readClientSamples(samplesPath) };
  }

  readEngineSamples(lab: Lab, guests: readonly string[], interval: Interval): Promise<EngineSamples> {
    return readEngineSamples(engineSamplesPath(lab), guests, interval);
  }

  /** Runs `body` and returns what the engines of `guests` measured meanwhile. */
  async withEngineSamples<T>(lab: Lab, guests: readonly PlacedGuest[], body: () => Promise<T>): Promise<Measured<T>> {
    const stopCpuMeter = startCpuMeter(lab);
    const fromMs = Date.now();
    const value = await body();
    const toMs = Date.now();
    const processor = stopCpuMeter();
    const names = guests.map(({ name }) => name);
    const engine = await this.readEngineSamples(lab, names, { fromMs, toMs });
    return { value, engine, seconds: (toMs - fromMs) / 1000, processor };
  }
}

function engineSamplesPath(lab: Lab): string {
  const path = join(lab.logDirectory, "samples");
  mkdirSync(path, { recursive: true });
  return path;
}

export const samplesOf = (engine: EngineSamples, name: string): readonly number[] =>
  present(engine.get(name), `samples of ${name}`);
