/**
 * Witness in an S3 bucket with conditional writes (`If-None-Match: *`). Each object is written once:
 *
 *   PREFIX/id                   the witness's random id, so that an emptied bucket is another witness
 *   PREFIX/probe                shows whether the store refuses a second write; some ignore the condition
 *   PREFIX/views/LEADER.VIEW    the id of the copy that won the view
 *
 * The bucket grants nothing until it has passed that test, which is repeated after every failure and once a minute.
 */
import { randomUUID } from "node:crypto";
import { messageOf } from "../../../lib/failure.ts";
import type { S3Connection } from "../../../platform/net/s3-client.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import type { ViewClaim, Witness } from "./witness.ts";
import { isPeerDownError } from "../../../platform/net/net-failure.ts";

export type WitnessBucket = { readonly endpoint: string; readonly bucket: string; readonly prefix: string };

type S3Error = { readonly name?: string; readonly $metadata?: { readonly httpStatusCode?: number } };

const CHECK_INTERVAL_MS = 2_000;
const TEST_INTERVAL_MS = 60_000;
const REQUEST_TIMEOUT_MS = 3_000;
const OBJECT_BYTES_MAX = 64;
const PRECONDITION_FAILED = 412;

const REMEDIES: Readonly<Record<number, string>> = {
  403: "check the access key, and allow it s3:PutObject and s3:GetObject",
  404: "create the bucket",
  501: "use a store with conditional writes, or another kind of witness",
};

export class BucketWitness implements Witness {
  readonly kind = "s3";
  id: string | undefined;
  problem: string | undefined;
  readonly #s3: S3Connection;
  readonly #location: WitnessBucket;
  readonly #stop = new AbortController();
  #testedAtMs = -Infinity;

  constructor(s3: S3Connection, location: WitnessBucket) {
    this.#s3 = s3;
    this.#location = location;
    this.problem = `${this.#name} has not been tested yet`;
    void this.#watch();
  }

  async claim({ witness, leader, view, by }: ViewClaim): Promise<boolean> {
    if (witness !== this.id) {
      return false;
    }
    const key = `views/${leader}.${view}`;
    // Only the object shows who has won if a response was lost, or if the write is a repetition.
    const findWinner = async (): Promise<string> =>
      (await this.#create(key, by).catch(() => false)) ? by : this.#read(key);
    return Promise.all([findWinner(), this.#read("id")]).then(
      ([winner, id]) => winner === by && id === witness,
      () => false,
    );
  }

  close(): void {
    this.#stop.abort();
    this.#s3.client.destroy();
  }

  get #name(): string {
    return `the bucket ${this.#location.bucket} at ${this.#location.endpoint}`;
  }

  async #watch(): Promise<void> {
    while (!this.#stop.signal.aborted) {
      this.problem = await this.#check().catch((error: unknown) => this.#explain(error));
      if (this.problem !== undefined) {
        this.id = undefined;
        this.#testedAtMs = -Infinity;
      }
      await sleep(CHECK_INTERVAL_MS, this.#stop.signal);
    }
  }

  /** Returns the problem, if there is one. */
  async #check(): Promise<string | undefined> {
    if (performance.now() - this.#testedAtMs > TEST_INTERVAL_MS) {
      if ((await this.#create("probe", "first")) && (await this.#create("probe", "second"))) {
        return `${this.#name} ignores If-None-Match, so both servers could win a claim: upgrade the store, or use another witness`;
      }
      await this.#create("id", randomUUID());
      this.#testedAtMs = performance.now();
    }
    this.id = await this.#read("id");
    return undefined;
  }

  #explain(error: unknown): string {
    const status = (error as S3Error).$metadata?.httpStatusCode;
    const remedy = REMEDIES[status ?? 0] ?? "check the store, its address and certificate, and the network";
    // An outage has one text, because every change of it rewrites the status of all VMs.
    const isDown = isPeerDownError(error) || ["AbortError", "TimeoutError"].includes((error as S3Error).name ?? "");
    return `${this.#name} cannot be used (${isDown ? "it does not respond" : messageOf(error)}): ${remedy}`;
  }

  /** False if the object exists. */
  async #create(key: string, Body: string): Promise<boolean> {
    const { client, library } = this.#s3;
    try {
      await client.send(new library.PutObjectCommand({ ...this.#locate(key), Body, IfNoneMatch: "*" }), withTimeout());
      return true;
    } catch (error) {
      if ((error as S3Error).$metadata?.httpStatusCode === PRECONDITION_FAILED) {
        return false;
      }
      throw error;
    }
  }

  async #read(key: string): Promise<string> {
    const { client, library } = this.#s3;
    const object = { ...this.#locate(key), Range: `bytes=0-${OBJECT_BYTES_MAX - 1}` };
    const { Body } = await client.send(new library.GetObjectCommand(object), withTimeout());
    const text = (await Body?.transformToString()) ?? "";
    if (!/^[-\w]{1,64}$/.test(text)) {
      throw new Error(`its object ${object.Key} was not written by Twinrun`);
    }
    return text;
  }

  #locate(key: string): { readonly Bucket: string; readonly Key: string } {
    const { bucket, prefix } = this.#location;
    return { Bucket: bucket, Key: `${prefix}/${key}` };
  }
}

const withTimeout = (): { readonly abortSignal: AbortSignal } => ({
  abortSignal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
});
