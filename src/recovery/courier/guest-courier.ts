/**
 * The courier (DR sender): sends one guest's recovery points from this side to its vault.
 *
 * A session has two connections, to the engine and to the vault, and ends when either closes. All state here can be
 * rebuilt from those two.
 */
import { dirname } from "node:path";
import type {
  CourierConfig,
  FromCourier,
  GuestLocation,
  RecoverySpec,
  ToCourier,
} from "../../replication/core/journal/recovery-spec.ts";
import { messageOf } from "../../lib/failure.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { DEVICES_BYTES, DEVICES_DISK, MEMORY_DISK } from "../core/wire/saved-memory.ts";
import type { FinalPoint, LoggedDisk } from "../../replication/core/journal/source-port.ts";
import { readFinalPoint, removeFinalPoint } from "../../replication/engine/journal/final-point-file.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";
import { CourierFailure, decideRetryMs, parseCourierFailure } from "./courier-failure.ts";
import { CourierStatus, readNow } from "./courier-status.ts";
import { CutAhead } from "./cut-ahead.ts";
import { roundUpToSectors } from "./disk-shipping.ts";
import { MemoryProducer } from "./memory-producer.ts";
import { sendFinalPoint } from "./final-point.ts";
import { producePoints } from "./point-producer.ts";
import { ScheduledComparison } from "./scheduled-comparison.ts";
import { queryOtherSite, explainForgotten } from "./site-query.ts";
import { type SourceHandshake, SourceLink } from "./source-link.ts";
import { Throttle } from "../../platform/telemetry/throttle.ts";
import { VaultLink } from "./vault-link.ts";
import { FirmwareShipper, withFirmwareDisk } from "./firmware-shipping.ts";

export type GuestCourierOptions = {
  readonly config: CourierConfig;
  readonly sendToAgent: (message: FromCourier) => void;
  readonly log: Log;
};

type VaultDisk = Pick<LoggedDisk, "id" | "bytes">;

const QUERY_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 1_000;
const REPORT_MS_MAX = 5_000;

export class GuestCourier {
  readonly #options: GuestCourierOptions;
  readonly #status = new CourierStatus();
  readonly #throttle = new Throttle();
  #config: CourierConfig;
  /** Aborted to restart the session with a new spec. */
  #session = new AbortController();
  #source: SourceLink | undefined;
  #ahead: CutAhead | undefined;
  /** Consecutive failures with the same code. */
  #failures: { readonly code: CourierFailure["detail"]["code"]; readonly count: number } | undefined;
  #reportedAtMs = -Infinity;
  /** The id of the final point that waits to be sent. */
  #finalId: string | undefined;

  constructor(options: GuestCourierOptions) {
    this.#options = options;
    this.#config = options.config;
    setInterval(() => {
      const finalId = this.#readFinalPoint()?.id;
      if (finalId !== this.#finalId) {
        this.#finalId = finalId;
        this.#restart("the VM was shut down or started");
      }
      if (this.#status.isSending || readNow().monotonicMs - this.#reportedAtMs >= REPORT_MS_MAX) {
        this.#report();
      }
    }, POLL_INTERVAL_MS);
  }

  onMessage(message: ToCourier): void {
    if (message.tag === "share") {
      this.#throttle.setRate(message.bytesPerSecond ?? undefined);
      return;
    }
    if (message.tag === "cutWithGroup") {
      this.#ahead?.cut();
      return;
    }
    const needsNewSession = JSON.stringify(sessionKeyOf(message.config)) !== JSON.stringify(sessionKeyOf(this.#config));
    this.#config = message.config;
    if (message.config.order.consistency !== "Application") {
      this.#status.resetFreeze();
    }
    if (needsNewSession) {
      this.#restart("the configuration has changed");
    }
  }

  #restart(reason: string): void {
    const session = this.#session;
    this.#session = new AbortController();
    session.abort(new CourierFailure({ code: "SourceGone" }, reason));
  }

  #readFinalPoint(): FinalPoint | undefined {
    const point = readFinalPoint(dirname(this.#config.sourceSocket));
    return point?.uid === this.#config.order.guest.uid ? point : undefined;
  }

  async run(): Promise<never> {
    for (;;) {
      const { signal } = this.#session;
      try {
        await this.#runSession(signal);
      } catch (error) {
        await this.#backOff(parseCourierFailure(signal.aborted ? signal.reason : error), signal);
      }
    }
  }

  /** Reports the failure, and waits until it is time to try again or the spec changes. */
  async #backOff(failure: CourierFailure, signal: AbortSignal): Promise<void> {
    const { detail, message } = failure;
    this.#status.onFailure(failure);
    this.#report();
    if (detail.code === "Superseded") {
      const { generation, by, reason, at, isPlanned } = detail;
      this.#options.sendToAgent({ tag: "superseded", generation, by, reason, at, isPlanned });
    }
    const before = this.#failures?.code === detail.code ? this.#failures.count : 0;
    this.#failures = { code: detail.code, count: before + 1 };
    const retryMs = Math.round(decideRetryMs(detail.code, before, Math.random()));
    this.#options.log.warn({ code: detail.code, retryMs }, `no recovery points for now: ${message}`);
    await sleep(retryMs, signal);
  }

  async #runSession(signal: AbortSignal): Promise<void> {
    const { order: spec } = this.#config;
    const credentials = await TlsCredentials.open(spec.tls);
    let vault: VaultLink | undefined;
    const close = (): void => vault?.close(signal.reason as CourierFailure);
    signal.addEventListener("abort", close);
    try {
      const connect = (protocols?: readonly string[]): Promise<VaultLink> =>
        VaultLink.connect({ vault: spec.vault, credentials, throttle: this.#throttle, signal, protocols });
      const final = this.#readFinalPoint();
      this.#finalId = final?.id;
      const source = final ?? (await this.#openSource(this.#status.newestPoint));
      await this.#assertNotForgotten();
      vault = await connect();
      vault.onLocation = (location): void => this.#onPlannedMove(location);
      await (source instanceof SourceLink
        ? this.#serve(await source.handshake, vault, spec, connect)
        : this.#sendFinal(source, vault, spec));
    } finally {
      signal.removeEventListener("abort", close);
      vault?.close();
      credentials.close();
      if (this.#source?.hasUncommitted === true) {
        this.#source.close(); // So that the engine marks again what the vault may lack.
      }
    }
  }

  /**
   * A vault without a record of a superseded VM would accept it as a new one, which the agent would treat as a release. One that has
   * forgotten a release would stop the VM.
   */
  async #assertNotForgotten(): Promise<void> {
    const { order: spec, superseded, released } = this.#config;
    if ((superseded ?? released) === undefined) {
      return;
    }
    const query = { spec, superseded, released, canFailBack: false, timeoutMs: QUERY_TIMEOUT_MS };
    const response = await queryOtherSite(query).catch((cause: unknown) => {
      throw new CourierFailure({ code: "VaultUnreachable" }, messageOf(cause), { cause });
    });
    if (response === "forgotten" && superseded !== undefined) {
      throw new CourierFailure({ ...superseded, code: "Superseded" }, explainForgotten(superseded));
    }
  }

  #handshake(
    vault: VaultLink,
    spec: RecoverySpec,
    disks: readonly VaultDisk[],
    term: number,
  ): ReturnType<VaultLink["handshake"]> {
    return vault.handshake({
      tag: "hello",
      ...helloFieldsOf(spec),
      disks: disks.map(({ id, bytes }) => ({ id, bytes })),
      node: this.#config.node,
      term,
      nowMs: Date.now(),
    });
  }

  async #sendFinal(point: FinalPoint, vault: VaultLink, spec: RecoverySpec): Promise<void> {
    const status = this.#status;
    const disks = roundUp(point.disks);
    const welcome = await this.#handshake(vault, spec, withFirmwareDisk(disks, point.firmware), point.term);
    status.onVaultUpdate(welcome, readNow());
    await sendFinalPoint({ point, welcome, vault, disks, status });
    this.#options.log.info({ point: point.id }, "the vault has the last writes before the shutdown");
    if (this.#readFinalPoint()?.id === point.id) {
      removeFinalPoint(dirname(this.#config.sourceSocket));
    }
    status.mayHavePartialPoint = true; // The next engine still has these writes marked.
    this.#failures = undefined;
  }

  async #serve(
    first: SourceHandshake,
    vault: VaultLink,
    spec: RecoverySpec,
    connect: (protocols: readonly string[]) => Promise<VaultLink>,
  ): Promise<never> {
    const disks = roundUp(first.disks);
    const sendHello = (link: VaultLink, sent: readonly VaultDisk[]): ReturnType<VaultLink["handshake"]> =>
      this.#handshake(link, spec, sent, first.term);
    const welcome = await sendHello(vault, withFirmwareDisk(disks, first.firmware));
    this.#status.onVaultUpdate(welcome, readNow());
    this.#status.newestPoint = welcome.newestPoint;
    const source = await this.#openSource(welcome.newestPoint);
    const handshake = await source.handshake;
    if (JSON.stringify(roundUp(handshake.disks)) !== JSON.stringify(disks)) {
      throw new CourierFailure({ code: "SourceGone" }, "the VM's disks have changed");
    }
    const close = (): void => vault.close(source.ended.reason as CourierFailure);
    source.ended.addEventListener("abort", close, { signal: vault.ended });
    const isKnown = handshake.isKnown || source.hasCommitted;
    this.#options.log.info({ newestPoint: welcome.newestPoint, isKnown }, "sending recovery points");
    this.#ahead = new CutAhead(source);
    const memory = new MemoryProducer({
      source,
      connect: async (protocols) => {
        const link = await connect(protocols);
        const sent = [
          { id: MEMORY_DISK, bytes: source.memoryBytes ?? 0 },
          { id: DEVICES_DISK, bytes: DEVICES_BYTES },
        ];
        return { ...(await sendHello(link, sent)), vault: link };
      },
      everyMinutes: () => (source.memoryBytes === undefined ? undefined : this.#config.order.memory?.everyMinutes),
      isLinkBusy: () => this.#status.isSending,
      onPoints: this.#status.onMemoryPoints,
      log: this.#options.log,
      signal: AbortSignal.any([source.ended, vault.ended]),
    });
    void memory.run();
    return producePoints({
      ahead: this.#ahead,
      source,
      vault,
      disks,
      firmware: new FirmwareShipper(vault, disks.length, first.firmware),
      isKnown,
      status: this.#status,
      spec: () => this.#config.order,
      onChanged: () => this.#report(),
      onCommitted: () => {
        this.#failures = undefined;
      },
      memory,
      comparison: new ScheduledComparison({
        config: this.#config,
        disks,
        source,
        vault,
        status: this.#status,
        log: this.#options.log,
      }),
    });
  }

  /**
   * Returns a connection to the engine that begins with this point. An existing one is kept while the vault has all
   * that was cut, so that the engine's backlog is known even when the vault is unreachable.
   */
  async #openSource(newestPoint: string | null): Promise<SourceLink> {
    const open = this.#source;
    if (open !== undefined && !open.ended.aborted && !open.hasUncommitted && open.newestPoint === newestPoint) {
      return open;
    }
    open?.close();
    const source = new SourceLink(this.#config.sourceSocket, newestPoint);
    source.onBacklog = (backlog): void => {
      this.#status.backlog = backlog;
    };
    this.#source = source;
    await source.handshake;
    return source;
  }

  /** Passes a planned move on to the agent. The engine then stops the guest for its last point. */
  #onPlannedMove(location: GuestLocation | null): void {
    this.#status.move = location?.at;
    if (location !== null) {
      const { generation, by, reason, at, isPlanned } = location;
      this.#options.sendToAgent({ tag: "superseded", generation, by, reason, at, isPlanned });
    }
    this.#report();
  }

  #report(): void {
    const now = readNow();
    this.#reportedAtMs = now.monotonicMs;
    const report = this.#status.report(this.#config.order.objectiveSeconds, now);
    this.#options.sendToAgent({ tag: "report", report, isSending: this.#status.isSending });
  }
}

/** The part of a recovery spec that is sent in `hello`. */
const helloFieldsOf = ({ guest, objectiveSeconds, tests }: RecoverySpec) => ({
  guest,
  objectiveSeconds,
  testEveryDays: tests?.everyDays,
});

/** The parts of a configuration whose change needs a new session. */
function sessionKeyOf({ order: spec, sourceSocket }: CourierConfig): unknown {
  return [sourceSocket, spec.vault, spec.tls, helloFieldsOf(spec)];
}

const roundUp = (disks: readonly LoggedDisk[]): readonly LoggedDisk[] =>
  disks.map((disk) => ({ ...disk, bytes: roundUpToSectors(disk.bytes) }));
