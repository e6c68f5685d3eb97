/** Copies the points of one guest to the S3 store in steps. Each step can be interrupted at any time and repeated. */
import { randomBytes } from "node:crypto";
import { mkdir, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { present } from "../../../lib/assert.ts";
import { NbdFailure } from "../../../platform/qemu/nbd-client.ts";
import type { RecoveredGuest } from "../../../replication/core/journal/recovery-spec.ts";
import type { GuestStore } from "../store/guest-store.ts";
import { ignoreMissing } from "../store/durable-files.ts";
import { layerFile } from "../store/layer-file.ts";
import { readPointManifests } from "../store/point-files.ts";
import type { PointManifest } from "../store/point-manifest.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";
import { CopyFailure, hasCopyCode } from "./copy-failure.ts";
import { stagedLayersDirectory, type CopyLayerSpec, createCopyLayers } from "./copy-layer.ts";
import { encodeCopyManifest, layerKey, manifestKey } from "./copy-manifest.ts";
import {
  addPart,
  areChainsIdle,
  createCopyChain,
  type CopyChain,
  type CopyRules,
  type CopyStep,
  type CopyTarget,
  findChainDisk,
  isChainUnusable,
  planCopy,
} from "./copy-plan.ts";
import {
  copiesDirectory,
  type CopiedPoint,
  type CopyRecord,
  dropChain,
  finishPoint,
  newCopyRecord,
  readCopyRecord,
  replaceChain,
  type StagedLayer,
  writeCopyRecord,
} from "./copy-record.ts";
import type { ObjectStore } from "./object-store.ts";

export type CopierOptions = {
  /** The directory of the guest's store, which need not be open. */
  readonly store: string;
  readonly site: string;
  readonly uid: string;
  /** Describes the guest as it was when the point was made. */
  readonly describe: (point: number) => RecoveredGuest;
  readonly listDamaged: () => readonly number[];
  readonly useStore: <Result>(action: (store: GuestStore) => Promise<Result>) => Promise<Result>;
};

export type CopyContext = {
  readonly objects: ObjectStore;
  /** Identifies the bucket. */
  readonly bucket: string;
  readonly rules: CopyRules;
  readonly keyFile: string | undefined;
  readonly signal: AbortSignal;
};

export class GuestCopier {
  readonly #options: CopierOptions;
  readonly #directory: string;
  #record: CopyRecord;

  private constructor(options: CopierOptions, record: CopyRecord) {
    this.#options = options;
    this.#directory = copiesDirectory(options.store);
    this.#record = record;
  }

  static async load(options: CopierOptions): Promise<GuestCopier> {
    const record = await readCopyRecord(copiesDirectory(options.store));
    return new GuestCopier(options, record ?? newCopyRecord(""));
  }

  /** The points in the S3 store, the oldest first. */
  get points(): readonly CopiedPoint[] {
    return this.#record.points;
  }

  /** Bytes that are ready to be sent. */
  get waitingBytes(): number {
    return this.#record.staged.reduce((sum, { layer }) => sum + layer.bytes, 0);
  }

  /** Resolves with the bytes that were sent; undefined when there is nothing to do for now. */
  async step(context: CopyContext): Promise<number | undefined> {
    if (this.#record.bucket !== context.bucket) {
      await this.#save(newCopyRecord(context.bucket));
    }
    const nowMs = Date.now();
    const unusable = this.#record.chains.find((chain) => isChainUnusable(chain, this.#options.listDamaged(), nowMs));
    if (unusable !== undefined) {
      await this.#save(dropChain(this.#record, unusable));
      return 0;
    }
    const [staged] = this.#record.staged;
    if (staged !== undefined) {
      return this.#send(staged, context);
    }
    const { chains } = this.#record;
    const step = areChainsIdle(chains, nowMs, context.rules)
      ? undefined
      : planCopy(chains, await this.#readPoints(), { nowMs: Date.now(), rules: context.rules });
    if (step === undefined) {
      return undefined;
    }
    await this.#execute(step, context);
    return 0;
  }

  /** The undamaged points; none for a guest that has connected but has not sent one. */
  async #readPoints(): Promise<readonly PointManifest[]> {
    const points = (await readPointManifests(this.#options.store).catch(ignoreMissing)) ?? [];
    const damaged = this.#options.listDamaged();
    return points.filter(({ number }) => !damaged.includes(number));
  }

  async #execute(step: CopyStep, context: CopyContext): Promise<void> {
    if (step.tag === "begin") {
      const id = `${new Date().toISOString().replace(/[-:]|[.].*/g, "")}-${randomBytes(6).toString("hex")}`;
      const current = this.#record.chains.findLast(({ copiedPoint }) => copiedPoint > 0);
      const chains = [...(current === undefined ? [] : [current]), createCopyChain(id, Date.now(), context.rules)];
      await this.#save({ ...this.#record, chains });
    } else if (step.tag === "copy") {
      await this.#stage(step, context);
    } else {
      await this.#finish(this.#findChain(step.chain), step.target, context);
    }
  }

  /** Creates the layers of one point while the vault still has that point. */
  async #stage(
    { chain: id, target, parts }: Extract<CopyStep, { tag: "copy" }>,
    { keyFile, signal }: CopyContext,
  ): Promise<void> {
    const old = this.#findChain(id);
    const targetAtMs = old.target?.number === target.number ? old.targetAtMs : Date.now();
    let chain: CopyChain = { ...old, target, targetAtMs };
    const specs = parts.map((part): CopyLayerSpec => {
      const { layers = [] } = findChainDisk(chain, part.disk) ?? {};
      return { part, file: layerFile(part.disk.chain, layers.length + 1), below: layers.at(-1)?.file };
    });
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await this.#clean();
    const prepared = await this.#options.useStore(async (store) => {
      const reader = await store.openPoint(target.number);
      try {
        return await createCopyLayers({ directory: this.#directory, keyFile, reader, signal }, specs);
      } catch (error) {
        throw translateReadError(error, target.number);
      } finally {
        await reader.close();
      }
    });
    const staged: StagedLayer[] = [];
    for (const [index, part] of parts.entries()) {
      const layer = prepared[index];
      if (layer === undefined) {
        chain = addPart(chain, part, target.number, undefined);
      } else {
        staged.push({ chain: id, target, part, layer, uploadId: null });
      }
    }
    await this.#save({ ...replaceChain(this.#record, chain), staged });
  }

  async #send(staged: StagedLayer, { objects, signal }: CopyContext): Promise<number> {
    const { layer, part, target } = staged;
    const chain = this.#findChain(staged.chain);
    const path = join(stagedLayersDirectory(this.#directory), layer.file);
    if ((await stat(path).catch(ignoreMissing))?.size !== layer.bytes) {
      await this.#save({ ...this.#record, staged: [] }); // The missing or incomplete layer is recreated.
      return 0;
    }
    const saveUploadId = async (uploadId: string | null): Promise<void> => {
      const [, ...others] = this.#record.staged;
      await this.#save({ ...this.#record, staged: [{ ...staged, uploadId }, ...others] });
    };
    const key = layerKey(this.#options, chain.id, layer.file);
    const upload = { key, path, bytes: layer.bytes, lockedUntilMs: chain.lockedUntilMs };
    let versionId: string;
    try {
      versionId = await objects.upload({ ...upload, uploadId: staged.uploadId, onStarted: saveUploadId }, signal);
    } catch (error) {
      if (hasCopyCode(error, "UploadGone", "NotFound", "Rejected")) {
        await saveUploadId(null); // Resuming would fail the same way, so the upload restarts: at once, unless it was new.
        if (staged.uploadId !== null) {
          return 0;
        }
      }
      throw error;
    }
    const next = addPart(chain, part, target.number, { ...layer, versionId });
    const [, ...others] = this.#record.staged;
    await this.#save({ ...replaceChain(this.#record, next), staged: others });
    await rm(path, { force: true });
    return layer.bytes;
  }

  async #finish(chain: CopyChain, target: CopyTarget, context: CopyContext): Promise<void> {
    await this.#verifyLocks(chain, context);
    const { objects, rules, keyFile, signal } = context;
    const { site, describe } = this.#options;
    const nowMs = Date.now();
    const { number, at, keptAt, kind } = target;
    const lockedUntilMs = Math.min(nowMs + rules.lockedForMs, chain.lockedUntilMs);
    const times = { copiedAt: new Date(nowMs).toISOString(), lockedUntil: new Date(lockedUntilMs).toISOString() };
    const manifest = encodeCopyManifest({
      version: 1,
      site,
      guest: describe(target.number),
      number,
      at,
      keptAt,
      kind,
      isEncrypted: keyFile !== undefined,
      ...times,
      disks: target.disks.map((disk) => {
        const { layers } = present(findChainDisk(chain, disk), "a disk that is copied is in its chain");
        return { id: disk.id, bytes: disk.bytes, layers };
      }),
    });
    await objects.put(manifestKey(this.#options, chain.id, number), manifest, lockedUntilMs, signal);
    await this.#save(finishPoint(this.#record, { ...chain, target }, { number, at, keptAt, ...times }));
  }

  /** A point counts as copied only if all layers below it exist and are locked, including those of earlier points. */
  async #verifyLocks(chain: CopyChain, { objects, signal }: CopyContext): Promise<void> {
    for (const { file, versionId } of chain.disks.flatMap(({ layers }) => layers)) {
      const key = layerKey(this.#options, chain.id, file);
      try {
        await objects.ensureLock({ key, versionId }, chain.lockedUntilMs, signal);
      } catch (error) {
        if (!hasCopyCode(error, "NotFound")) {
          throw error;
        }
        await this.#save(dropChain(this.#record, chain));
        throw new CopyFailure(
          "NotFound",
          `${key} was deleted from the store, so a new full copy follows: check who can bypass the bucket's locks`,
          error,
        );
      }
    }
  }

  #findChain(id: string): CopyChain {
    return present(
      this.#record.chains.find((chain) => chain.id === id),
      "what is copied belongs to a chain",
    );
  }

  /** Removes the leftovers of a killed vault. No layer may be staged. */
  async #clean(): Promise<void> {
    const directory = stagedLayersDirectory(this.#directory);
    const files = await readdir(directory).catch(() => []);
    await Promise.all(files.map((file) => rm(join(directory, file), { force: true })));
  }

  async #save(record: CopyRecord): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await writeCopyRecord(this.#directory, record);
    this.#record = record;
  }
}

/**
 * A damaged layer or a full disk must not reopen the store, which would interrupt couriers. The error passes through
 * unchanged only if the storage daemon is gone.
 */
function translateReadError(error: unknown, point: number): unknown {
  const cause = error instanceof VaultStoreFailure ? error.cause : error;
  if (!(cause instanceof NbdFailure) || cause.detail.errno === 0) {
    return error;
  }
  const message = `no copy of point ${point} could be prepared (error ${cause.detail.errno} of the vault's disk)`;
  return new CopyFailure("Local", `${message}: check its free space, and run \`twinrun vault verify\``, error);
}
