/**
 * Record store with a copy on each of two servers, and a witness that is asked only when one of them disappears. This
 * file connects the state machine (pair-server.ts) to the disk, the links, the witness and the clock.
 */
import { randomUUID } from "node:crypto";
import { mkdir } from "node:fs/promises";
import type { TLSSocket } from "node:tls";
import { messageOf } from "../../../lib/failure.ts";
import type { PeerIdentity } from "../../../platform/net/peer-identity.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import type { PairStoreReport } from "../../core/pair-store-report.ts";
import type { QuorumRecord } from "../../core/quorum-record.ts";
import { openProcessLock } from "../process-lock.ts";
import {
  type ReadPurpose,
  type RecordStore,
  type SetOutcome,
  type StoredRecord,
  StoreFailure,
} from "../record-store.ts";
import { DirectoryFiles } from "../store-files.ts";
import type { PairCopy } from "./pair-copy.ts";
import { PairFile } from "./pair-file.ts";
import { PairLinks } from "./pair-links.ts";
import { type MemberOptions, readPairPeer } from "./pair-members.ts";
import type { PairOperation, PairRecords } from "./pair-message.ts";
import type { PairOutcome } from "./pair-operations.ts";
import { isUrgentRead } from "./pair-policy.ts";
import { PAIR_HEARTBEAT_MS, PairServer } from "./pair-server.ts";
import type { Witness } from "./witness.ts";

export type PairStoreOptions = MemberOptions & {
  readonly directory: string;
  readonly credentials: TlsCredentials;
  /** Closed with the store. */
  readonly witness: Witness;
  readonly log: Log;
};

const MEMBERS_POLL_MS = 1_000;
const WRITE_RETRY_MS = 1_000;
const WAIT_MS = 3_000;
/** A longer text would make clients reject the whole health check. */
const PROBLEM_LENGTH_MAX = 2_048;

export class PairStore implements RecordStore {
  readonly #options: PairStoreOptions;
  readonly #file: PairFile;
  readonly #release: () => Promise<void>;
  readonly #links: PairLinks;
  readonly #server: PairServer;
  readonly #timer: NodeJS.Timeout;
  readonly #stop = new AbortController();
  #isWriting = false;
  #loggedStatus = "";

  private constructor(
    options: PairStoreOptions,
    file: PairFile,
    copy: PairCopy<PairRecords>,
    release: () => Promise<void>,
  ) {
    const { node, witness, credentials, log } = options;
    this.#options = options;
    this.#file = file;
    this.#release = release;
    this.#links = new PairLinks({ credentials, log, onMessage: (message) => this.#server.receive(message) });
    this.#server = new PairServer({
      node,
      session: randomUUID(),
      copy,
      witness,
      nowMs: () => performance.now(),
      send: (message) => this.#links.send(message),
      write: (changed, onWritten) => {
        // After closing, the directory may belong to another process.
        if (!this.#stop.signal.aborted) {
          void this.#write(changed, onWritten);
        }
      },
      claim: (claim, onDecided) => {
        log.warn({ view: claim.view }, "the other server is silent: claiming the view");
        void witness.claim(claim).then(onDecided);
      },
    });
    this.#timer = setInterval(() => this.#tick(), PAIR_HEARTBEAT_MS);
  }

  /** Takes the directory's lock. Throws a {@link StoreFailure}, or a FlagFailure for an invalid member file. */
  static async open(options: PairStoreOptions): Promise<PairStore> {
    const { directory, node } = options;
    const peer = await readPairPeer(options);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const unlock = openProcessLock(directory);
    const files = new DirectoryFiles(directory);
    const release = (): Promise<void> => files.close().finally(unlock);
    const file = new PairFile(files, directory, node);
    const copy = await file.load().catch(async (error: unknown) => {
      await release();
      throw error;
    });
    const store = new PairStore(options, file, copy, release);
    store.#links.setPeer(peer);
    void store.#followMembers();
    return store;
  }

  get directory(): string {
    return this.#options.directory;
  }

  get identity(): string {
    return `pair of ${[this.#options.node, this.#links.report.peerNode].sort().join(" and ")}`;
  }

  get forcedAt(): string | undefined {
    return this.#server.forcedAt;
  }

  get report(): PairStoreReport {
    const { node, witness } = this.#options;
    const { kind, id, problem } = witness;
    return {
      node,
      ...this.#server.status,
      ...this.#links.report,
      witness: { kind, isReachable: id !== undefined, problem: problem?.slice(0, PROBLEM_LENGTH_MAX) },
    };
  }

  async read(guest: string, purpose?: ReadPurpose): Promise<StoredRecord | undefined> {
    const isUrgent = isUrgentRead(this.#server.durable.records.get(guest)?.record, purpose);
    return this.#assertDone(await this.#submit({ tag: "read", guest, isUrgent }));
  }

  async compareAndSet(guest: string, expectedRevision: string | undefined, record: QuorumRecord): Promise<SetOutcome> {
    const revision = randomUUID();
    const outcome = await this.#submit({ tag: "set", guest, expectedRevision, stored: { record, revision } });
    if (outcome.tag === "timedOut" && outcome.mayBeApplied) {
      return { tag: "unknown", why: this.#timeoutReason };
    }
    const current = this.#assertDone(outcome);
    return current?.revision === revision ? { tag: "stored", revision } : { tag: "conflict", current };
  }

  async remove(guest: string): Promise<void> {
    this.#assertDone(await this.#submit({ tag: "remove", guest }));
  }

  count(): Promise<number> {
    return Promise.resolve(this.#server.durable.records.size);
  }

  /** Takes a connection that the other server has dialed. Throws a NetFailure if it is from somebody else. */
  acceptLink(socket: TLSSocket, peer: PeerIdentity): void {
    this.#links.accept(socket, peer);
  }

  /** Before a shutdown: lets the other server continue alone, so that it needs no witness. */
  async handOver(): Promise<void> {
    this.#server.stop();
    if (!(await this.#waitUntil(() => this.#server.isHandedOver))) {
      this.#options.log.warn({}, "the other server has not confirmed that it continues alone");
    }
  }

  /** Manual override. Throws a {@link StoreFailure} if the store works without it, or cannot record it. */
  async forceSole(): Promise<void> {
    const { standing, leader, view } = this.#server.status;
    if (standing !== "Waiting") {
      throw unavailable(`nothing was changed: the store needs no override, because ${leader} decides (${standing})`);
    }
    this.#options.log.warn({ view }, "manual override: this server decides alone");
    this.#server.force(Date.now());
    if (!(await this.#waitUntil(() => this.#server.durable.view > view))) {
      throw unavailable("the override takes effect once it is stored: check the CPU load, the disk and its free space");
    }
  }

  async close(): Promise<void> {
    this.#stop.abort();
    clearInterval(this.#timer);
    this.#links.setPeer(undefined);
    this.#options.witness.close();
    // The lock must outlast a write. If the disk hangs, it is released with the process.
    if (await this.#waitUntil(() => !this.#isWriting)) {
      await this.#release();
    }
  }

  #submit(operation: PairOperation): Promise<PairOutcome> {
    return new Promise((resolve) => this.#server.submit(operation, resolve));
  }

  #assertDone(outcome: PairOutcome): StoredRecord | undefined {
    if (outcome.tag === "timedOut") {
      throw unavailable(this.#timeoutReason);
    }
    return outcome.current;
  }

  get #timeoutReason(): string {
    return this.#server.status.problem ?? "the other server of the pair has not responded: try again";
  }

  async #waitUntil(isDone: () => boolean): Promise<boolean> {
    for (const endMs = performance.now() + WAIT_MS; !isDone() && performance.now() < endMs;) {
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    return isDone();
  }

  #tick(): void {
    this.#server.tick();
    const { standing, leader, view, problem } = this.#server.status;
    const witnessProblem = this.#options.witness.problem;
    const status = `${standing} ${leader} ${view} ${problem} ${witnessProblem}`;
    if (status !== this.#loggedStatus) {
      this.#loggedStatus = status;
      const level = standing === "Paired" && witnessProblem === undefined ? "info" : "warn";
      this.#options.log[level]({ leader, view, problem, witnessProblem }, `pair store is ${standing}`);
    }
  }

  async #write(copy: PairCopy<PairRecords> | undefined, onWritten: () => void): Promise<void> {
    const { signal } = this.#stop;
    this.#isWriting = true;
    while (!(await this.#tryWrite(copy)) && !signal.aborted) {
      await sleep(WRITE_RETRY_MS, signal);
    }
    this.#isWriting = false;
    if (!signal.aborted) {
      onWritten();
    }
  }

  async #tryWrite(copy: PairCopy<PairRecords> | undefined): Promise<boolean> {
    const { log, directory } = this.#options;
    try {
      await (copy === undefined ? this.#file.test() : this.#file.write(copy));
      return true;
    } catch (error) {
      log.error({ error }, `${directory} cannot be written: free space or repair the disk`);
      return false;
    }
  }

  async #followMembers(): Promise<void> {
    const { signal } = this.#stop;
    let loggedError = "";
    while (!signal.aborted) {
      try {
        const peer = await readPairPeer(this.#options);
        this.#links.setPeer(this.#stop.signal.aborted ? undefined : peer);
        loggedError = "";
      } catch (error) {
        if (messageOf(error) !== loggedError) {
          loggedError = messageOf(error);
          this.#options.log.error({}, `${loggedError}; the earlier addresses stay in use`);
        }
      }
      await sleep(MEMBERS_POLL_MS, signal);
    }
  }
}

const unavailable = (why: string): StoreFailure => new StoreFailure({ code: "StoreUnavailable", why }, why);
