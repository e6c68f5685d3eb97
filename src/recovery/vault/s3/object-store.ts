/**
 * Client for an S3 bucket with Object Lock. All methods throw a {@link CopyFailure}.
 *
 * Each object is written with a lock of its own, and each transfer with its hashes, so that one that arrives damaged is refused:
 * some stores ignore SHA-256, and those that reject it get MD5 alone.
 */
import type * as Library from "@aws-sdk/client-s3";
import { createHash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { Readable } from "node:stream";
import type { CopiesConfig } from "../../api/vault-config.ts";
import { present } from "../../../lib/assert.ts";
import { openS3Client } from "../../../platform/net/s3-client.ts";
import type { Throttle } from "../../../platform/telemetry/throttle.ts";
import { CopyFailure, toCopyFailure, hasCopyCode } from "./copy-failure.ts";
import { forEachWithConcurrency } from "./concurrent-map.ts";

export type StoredObject = { readonly key: string; readonly versionId: string };
export type ListedObject = StoredObject & { readonly storedAtMs: number };

export type Upload = {
  readonly key: string;
  readonly path: string;
  readonly bytes: number;
  readonly lockedUntilMs: number;
  /** The id of an interrupted upload of the same file, or null to begin a new one. */
  readonly uploadId: string | null;
  /** Called with the id of a new upload, by which it can be resumed from then on. */
  readonly onStarted: (uploadId: string) => Promise<void>;
};

type Part = { readonly number: number; readonly offset: number; readonly bytes: number };
type Digests = { readonly md5: string; readonly sha256: string };
type SentPart = { readonly PartNumber: number; readonly ETag: string; readonly ChecksumSHA256: string };
/** Pagination marker; empty for the first page. */
type Marker = readonly (string | undefined)[];
type XmlRequest = { headers: Record<string, string>; readonly body: string };
type KnownPart = Pick<Library.Part, "ETag" | "Size" | "ChecksumSHA256">;

const MIB = 1024 ** 2;
const PART_BYTES_MIN = 16 * MIB;
/** The protocol's limit is 10,000. */
const PARTS_MAX = 9_000;
const UPLOAD_CONCURRENCY = 3;
/** Attempts per part. The library itself does not retry a part that is sent through the throttle. */
const ATTEMPTS_MAX = 3;
/** The write size when a rate limit is set. */
const CHUNK_BYTES = 64 * 1024;
const CHECK_KEY = "layers/check";
/** Longer than the clock skew that stores tolerate, because they reject a lock that ends in their past. */
const CHECK_LOCK_MS = 3_600_000;
/** The error names for an object without a lock. */
const NO_LOCK = ["NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"];

export class ObjectStore {
  readonly #library: typeof Library;
  readonly #client: Library.S3Client;
  readonly #config: CopiesConfig;
  readonly #throttle: Throttle | undefined;
  #acceptsSha256 = true;
  #hasUnverifiedLocks = false;

  private constructor(
    library: typeof Library,
    client: Library.S3Client,
    { config, throttle }: { readonly config: CopiesConfig; readonly throttle: Throttle | undefined },
  ) {
    this.#library = library;
    this.#client = client;
    this.#config = config;
    this.#throttle = throttle;
  }

  /** Sends no request yet. Without a throttle the upload rate is unlimited. */
  static async open(config: CopiesConfig, throttle?: Throttle): Promise<ObjectStore> {
    const { library, client } = await openS3Client(config, {
      nameOf: (field) => `copies.${field}`,
      createFailure: (message, cause) => new CopyFailure("Local", message, cause),
    });
    return new ObjectStore(library, client, { config, throttle });
  }

  /** Throws if the bucket is missing, has no Object Lock, or the access key may not write to it. Leaves nothing there. */
  async check(signal?: AbortSignal): Promise<void> {
    const { GetObjectLockConfigurationCommand: GetLock, AbortMultipartUploadCommand: Abort } = this.#library;
    const lock = await this.#send("read the lock of the bucket", () =>
      this.#client.send(new GetLock(this.#bucket), abortBy(signal)),
    );
    if (lock.ObjectLockConfiguration?.ObjectLockEnabled !== "Enabled") {
      throw new CopyFailure(
        "Bucket",
        `the bucket ${this.#config.bucket} has no Object Lock: create another one with it`,
      ).withSubcode("NoObjectLock");
    }
    const UploadId = await this.#createUpload(CHECK_KEY, Date.now() + CHECK_LOCK_MS, signal);
    await this.#send("abort uploads", () =>
      this.#client.send(new Abort({ ...this.#bucket, Key: CHECK_KEY, UploadId }), abortBy(signal)),
    );
  }

  /** Resolves with the version that the store has given it. */
  async put(key: string, data: Buffer, lockedUntilMs: number, signal?: AbortSignal): Promise<string> {
    const { PutObjectCommand: Put } = this.#library;
    const object = { ...this.#bucket, Key: key, Body: data, ...this.#lock(lockedUntilMs) };
    const { VersionId: versionId = "" } = await this.#write("store objects", (withSha256) =>
      this.#client.send(new Put({ ...object, ...encodeDigests(digest(data), withSha256) }), abortBy(signal)),
    );
    await this.ensureLock({ key, versionId }, lockedUntilMs, signal);
    return versionId;
  }

  /** True if the store refused to show the last lock that was requested. */
  get hasUnverifiedLocks(): boolean {
    return this.#hasUnverifiedLocks;
  }

  /**
   * Reads an object's lock back, and sets it if it is missing: Ceph before 19 ignores the lock of a multipart upload. Throws if the
   * object stays unlocked. If the account may not read locks, the lock is only set.
   */
  async ensureLock(object: StoredObject, untilMs: number, signal?: AbortSignal): Promise<void> {
    const isLocked = await this.#isLocked(object, untilMs, signal);
    this.#hasUnverifiedLocks = isLocked === undefined;
    if (isLocked === true) {
      return;
    }
    await this.#setLock(object, untilMs, signal).catch((error: unknown) => {
      // A lock that we cannot see may exist already and forbid the change, as after a change of `mode`.
      if (isLocked === false || !hasCopyCode(error, "Rights", "Rejected")) {
        throw error;
      }
    });
    if (isLocked === false && (await this.#isLocked(object, untilMs, signal)) !== true) {
      const problem = `${this.#config.endpoint} accepts the lock of ${object.key}, but does not apply it`;
      throw new CopyFailure("Bucket", `${problem}: upgrade the store, or use another one`).withSubcode("NotLocked");
    }
  }

  /**
   * Uploads a file in parts, so that those that have arrived need not be sent again, and resolves with the object's
   * version. Rejects with the signal's reason when it is aborted.
   */
  async upload({ key, path, bytes, lockedUntilMs, uploadId, onStarted }: Upload, signal: AbortSignal): Promise<string> {
    const known = uploadId === null ? new Map<number, KnownPart>() : await this.#listParts(key, uploadId, signal);
    const id = uploadId ?? (await this.#createUpload(key, lockedUntilMs, signal));
    if (uploadId === null) {
      await onStarted(id);
    }
    const file = await open(path, "r");
    const sent: SentPart[] = [];
    try {
      await forEachWithConcurrency(listParts(bytes), UPLOAD_CONCURRENCY, async (part) => {
        signal.throwIfAborted();
        sent.push(await this.#sendPart(file, part, { key, id, known: known.get(part.number), signal }));
      });
    } finally {
      await file.close();
    }
    const { CompleteMultipartUploadCommand: Complete } = this.#library;
    sent.sort((a, b) => a.PartNumber - b.PartNumber);
    const { VersionId: versionId = "" } = await this.#write("store objects", (withSha256) => {
      const Parts = withSha256 ? sent : sent.map(({ PartNumber, ETag }) => ({ PartNumber, ETag }));
      return this.#client.send(
        new Complete({ ...this.#bucket, Key: key, UploadId: id, MultipartUpload: { Parts } }),
        abortBy(signal),
      );
    });
    // A failure here must not repeat the whole upload. The lock is verified again before a manifest names the object.
    await this.ensureLock({ key, versionId }, lockedUntilMs, signal).catch(ignore);
    return versionId;
  }

  /** Lists the first version of each object, so that later overwrites and deletions do not count. */
  async list(prefix: string): Promise<readonly ListedObject[]> {
    const { ListObjectVersionsCommand: List } = this.#library;
    const pages = await this.#readPages(
      "list the versions of objects",
      ([KeyMarker, VersionIdMarker]: Marker) =>
        this.#client.send(new List({ ...this.#bucket, Prefix: prefix, KeyMarker, VersionIdMarker })),
      (page) => [page.NextKeyMarker, page.NextVersionIdMarker],
    );
    return listFirstVersions(pages.flatMap(({ Versions = [] }) => Versions));
  }

  async read(object: StoredObject): Promise<AsyncIterable<Buffer>> {
    const { GetObjectCommand: Get } = this.#library;
    const { Body } = await this.#send("read objects", () => this.#client.send(new Get(this.#locate(object))));
    return this.#translateStreamErrors(present(Body, "an object has a body") as Readable);
  }

  close(): void {
    this.#client.destroy();
  }

  get #bucket(): { readonly Bucket: string } {
    return { Bucket: this.#config.bucket };
  }

  #lock(untilMs: number): { readonly ObjectLockMode: "COMPLIANCE" | "GOVERNANCE"; ObjectLockRetainUntilDate: Date } {
    const ObjectLockMode = this.#config.mode === "Compliance" ? "COMPLIANCE" : "GOVERNANCE";
    return { ObjectLockMode, ObjectLockRetainUntilDate: new Date(untilMs) };
  }

  #locate({ key, versionId }: StoredObject): { Bucket: string; Key: string; VersionId?: string } {
    return { ...this.#bucket, Key: key, ...(versionId === "" ? {} : { VersionId: versionId }) };
  }

  /** Undefined if the store does not show locks to this account. */
  async #isLocked(object: StoredObject, untilMs: number, signal?: AbortSignal): Promise<boolean | undefined> {
    const { GetObjectRetentionCommand: Get } = this.#library;
    try {
      const { Retention } = await this.#client.send(new Get(this.#locate(object)), abortBy(signal));
      // Stores round the time down to seconds.
      return (Retention?.RetainUntilDate?.getTime() ?? 0) > untilMs - 1_000;
    } catch (error) {
      if (NO_LOCK.includes((error as Error).name)) {
        return false;
      }
      const failure = toCopyFailure(error, this.#config, "read the locks of objects");
      if (hasCopyCode(failure, "Rights", "Rejected")) {
        return undefined;
      }
      throw failure;
    }
  }

  async #setLock(object: StoredObject, untilMs: number, signal?: AbortSignal): Promise<void> {
    const { ObjectLockMode: Mode, ObjectLockRetainUntilDate: RetainUntilDate } = this.#lock(untilMs);
    const command = new this.#library.PutObjectRetentionCommand({
      ...this.#locate(object),
      Retention: { Mode, RetainUntilDate },
    });
    command.middlewareStack.add(
      (next) => (args) => {
        useMd5(args.request as XmlRequest);
        return next(args);
      },
      { step: "build", priority: "low" },
    );
    await this.#send("lock objects", () => this.#client.send(command, abortBy(signal)));
  }

  async #createUpload(key: string, lockedUntilMs: number, signal?: AbortSignal): Promise<string> {
    const { CreateMultipartUploadCommand: Create } = this.#library;
    const object = { ...this.#bucket, Key: key, ...this.#lock(lockedUntilMs) };
    const { UploadId } = await this.#write("store locked objects", (withSha256) =>
      this.#client.send(
        new Create({ ...object, ChecksumAlgorithm: withSha256 ? "SHA256" : undefined }),
        abortBy(signal),
      ),
    );
    return present(UploadId, "an upload has an id");
  }

  async #listParts(key: string, UploadId: string, signal: AbortSignal): Promise<Map<number, KnownPart>> {
    const { ListPartsCommand: List } = this.#library;
    const pages = await this.#readPages(
      "list the parts of uploads",
      ([PartNumberMarker]: Marker) =>
        this.#client.send(new List({ ...this.#bucket, Key: key, UploadId, PartNumberMarker }), abortBy(signal)),
      (page) => [page.NextPartNumberMarker],
    );
    return new Map(pages.flatMap(({ Parts = [] }) => Parts).map((part) => [part.PartNumber ?? 0, part]));
  }

  /** The library's paginators ignore IsTruncated, and never end on AWS, MinIO and Ceph, whose last page has a marker too. */
  async #readPages<Page extends { readonly IsTruncated?: boolean | undefined }>(
    action: string,
    readPage: (marker: Marker) => Promise<Page>,
    markerOf: (page: Page) => Marker,
  ): Promise<readonly Page[]> {
    const pages: Page[] = [];
    const seen = new Set<string>();
    for (let marker: Marker = []; !seen.has(JSON.stringify(marker));) {
      seen.add(JSON.stringify(marker));
      const page: Page = await this.#send(action, () => readPage(marker));
      pages.push(page);
      if (page.IsTruncated !== true) {
        return pages;
      }
      marker = markerOf(page);
    }
    throw new CopyFailure(
      "Rejected",
      `${this.#config.endpoint} did not ${action} (it repeats a page): check the store and any proxy in front of it`,
    );
  }

  /** Falls back to MD5 alone if the store rejects the x-amz-checksum-* headers. Stores have no common error code for that. */
  async #write<Result>(action: string, send: (withSha256: boolean) => Promise<Result>): Promise<Result> {
    if (this.#acceptsSha256) {
      try {
        return await this.#send(action, () => send(true));
      } catch (error) {
        if (!hasCopyCode(error, "Rejected")) {
          throw error;
        }
      }
    }
    const result = await this.#send(action, () => send(false));
    this.#acceptsSha256 = false;
    return result;
  }

  async #sendPart(
    file: FileHandle,
    { number, offset, bytes }: Part,
    { key, id, known, signal }: PartUpload,
  ): Promise<SentPart> {
    const data = Buffer.allocUnsafe(bytes);
    const { bytesRead } = await file.read(data, 0, bytes, offset);
    if (bytesRead < bytes) {
      throw new CopyFailure("Local", "a layer was truncated during its upload: check the vault's disk");
    }
    const digests = digest(data);
    const sent = { PartNumber: number, ChecksumSHA256: digests.sha256 };
    if (known?.ETag !== undefined && isSame(known, bytes, digests)) {
      return { ...sent, ETag: known.ETag };
    }
    const send = (): Promise<string> => this.#sendData(data, { key, id, number, digests, signal });
    return { ...sent, ETag: await withRetries(send, signal) };
  }

  async #sendData(data: Buffer, { key, id, number, digests, signal }: DataUpload): Promise<string> {
    const { UploadPartCommand: Send } = this.#library;
    const part = { ...this.#bucket, Key: key, UploadId: id, PartNumber: number, ContentLength: data.length };
    const { ETag = "" } = await this.#write("store objects", (withSha256) => {
      const Body = this.#throttle === undefined ? data : Readable.from(this.#pace(data, this.#throttle, signal));
      return this.#client.send(new Send({ ...part, Body, ...encodeDigests(digests, withSha256) }), abortBy(signal));
    });
    return ETag;
  }

  async *#pace(data: Buffer, throttle: Throttle, signal: AbortSignal): AsyncGenerator<Buffer> {
    for (let at = 0; at < data.length; at += CHUNK_BYTES) {
      const chunk = data.subarray(at, at + CHUNK_BYTES);
      await throttle.acquire(chunk.length, signal);
      yield chunk;
    }
  }

  async *#translateStreamErrors(chunks: Readable): AsyncGenerator<Buffer> {
    try {
      yield* chunks as AsyncIterable<Buffer>;
    } catch (error) {
      throw toCopyFailure(error, this.#config, "send all of an object");
    }
  }

  async #send<Result>(action: string, send: () => Promise<Result>): Promise<Result> {
    try {
      return await send();
    } catch (error) {
      throw toCopyFailure(error, this.#config, action);
    }
  }
}

type PartUpload = {
  readonly key: string;
  readonly id: string;
  readonly known: KnownPart | undefined;
  readonly signal: AbortSignal;
};

type DataUpload = {
  readonly key: string;
  readonly id: string;
  readonly number: number;
  readonly digests: Digests;
  readonly signal: AbortSignal;
};

async function withRetries<Result>(send: () => Promise<Result>, signal: AbortSignal): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await send();
    } catch (error) {
      const isTransient = hasCopyCode(error, "Unreachable") && !signal.aborted;
      if (!isTransient || attempt === ATTEMPTS_MAX) {
        throw error;
      }
    }
  }
}

/** Some stores report the MD5 of an uploaded part, others the SHA-256. */
const isSame = ({ ETag, Size, ChecksumSHA256 }: KnownPart, bytes: number, { md5, sha256 }: Digests): boolean =>
  Size === bytes && (ChecksumSHA256 === sha256 || ETag === `"${Buffer.from(md5, "base64").toString("hex")}"`);

const abortBy = (signal: AbortSignal | undefined): { abortSignal?: AbortSignal } =>
  signal === undefined ? {} : { abortSignal: signal };

const encodeDigests = (
  { md5, sha256 }: Digests,
  withSha256: boolean,
): { ContentMD5: string; ChecksumSHA256?: string } =>
  withSha256 ? { ContentMD5: md5, ChecksumSHA256: sha256 } : { ContentMD5: md5 };

/** The library adds CRC32 to requests that need a checksum, and has no option for MD5, which all stores accept. */
function useMd5(request: XmlRequest): void {
  const others = Object.entries(request.headers).filter(([name]) => !/^x-amz-(sdk-)?checksum-/i.test(name));
  request.headers = { ...Object.fromEntries(others), "content-md5": digest(Buffer.from(request.body)).md5 };
}

function listFirstVersions(versions: readonly Library.ObjectVersion[]): readonly ListedObject[] {
  const first = new Map<string, { readonly versionId: string; readonly atMs: number }>();
  for (const { Key: key = "", VersionId: versionId = "", LastModified } of versions) {
    const atMs = LastModified?.getTime() ?? 0;
    // The store lists the versions of a key newest first, so with equal times the later entry is the older one.
    if (atMs <= (first.get(key)?.atMs ?? Infinity)) {
      first.set(key, { versionId, atMs });
    }
  }
  return [...first].map(([key, { versionId, atMs }]) => ({ key, versionId, storedAtMs: atMs }));
}

function ignore(): void {
  return undefined;
}

function digest(data: Buffer): Digests {
  const hash = (algorithm: string): string => createHash(algorithm).update(data).digest("base64");
  return { md5: hash("md5"), sha256: hash("sha256") };
}

function listParts(bytes: number): readonly Part[] {
  const partBytes = Math.max(PART_BYTES_MIN, Math.ceil(bytes / PARTS_MAX / MIB) * MIB);
  return Array.from({ length: Math.max(1, Math.ceil(bytes / partBytes)) }, (_, index) => {
    const offset = index * partBytes;
    return { number: index + 1, offset, bytes: Math.min(partBytes, bytes - offset) };
  });
}
