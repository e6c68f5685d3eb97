/**
 * Tells a watchdog how this process is: JSON by `POST /news` over mutual TLS, every ten seconds, and soon after something has
 * changed.
 * A watchdog that does not answer costs nothing but a line in the log, a metric and what `doctor` says; nothing waits for it.
 */
import { request } from "node:https";
import { type Endpoint } from "../../lib/endpoint.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { parsePeerIdentity } from "../../platform/net/peer-identity.ts";
import { assertPeer, type TlsCredentials } from "../../platform/net/tls.ts";

export type WatchdogClientOptions = {
  readonly endpoints: readonly Endpoint[];
  readonly credentials: TlsCredentials;
  /** What there is to tell, as JSON; undefined: nothing at the moment. */
  readonly write: () => string | undefined;
  readonly log: Log;
  readonly everyMs?: number | undefined;
};

const TELL_EVERY_MS = 10_000;
const LOOK_EVERY_MS = 1_000;
const TIMEOUT_MS = 5_000;

export class WatchdogClient {
  readonly #options: WatchdogClientOptions;
  readonly #timer: NodeJS.Timeout;
  /** Whether each watchdog, by `HOST:PORT`, took the last message; absent before the first message. */
  readonly #reached = new Map<string, boolean>();
  #told = "";
  #toldAtMs = -Infinity;
  #telling: Promise<void> | undefined;

  constructor(options: WatchdogClientOptions) {
    this.#options = options;
    this.#timer = setInterval(() => {
      this.#look();
    }, LOOK_EVERY_MS);
    this.#look();
  }

  /** For each watchdog whether it took the last message. */
  listReached(): readonly { readonly endpoint: string; readonly isReached: boolean }[] {
    return [...this.#reached].map(([endpoint, isReached]) => ({ endpoint, isReached }));
  }

  /** Tells once more what there is now, and ends. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#telling;
    await this.#tell(this.#options.write());
  }

  #look(): void {
    if (this.#telling !== undefined) {
      return;
    }
    const { write, everyMs = TELL_EVERY_MS } = this.#options;
    const news = write();
    const nowMs = performance.now();
    if (news !== undefined && (news !== this.#told || nowMs - this.#toldAtMs >= everyMs)) {
      this.#toldAtMs = nowMs;
      this.#told = news;
      this.#telling = this.#tell(news).finally(() => {
        this.#telling = undefined;
      });
    }
  }

  async #tell(news: string | undefined): Promise<void> {
    const { endpoints, credentials, log } = this.#options;
    await Promise.all(
      (news === undefined ? [] : endpoints).map(async (endpoint) => {
        const name = `${endpoint.host}:${endpoint.port}`;
        const problem = await post(endpoint, credentials, news ?? "");
        const isReached = problem === undefined;
        if (this.#reached.get(name) !== isReached) {
          this.#reached.set(name, isReached);
          const says = isReached
            ? "the watchdog hears this process"
            : `the watchdog does not hear this process: ${problem}`;
          log[isReached ? "info" : "warn"]({ watchdog: name }, says);
        }
      }),
    );
  }
}

/** Resolves with what went wrong, as a sentence. */
function post({ host, port }: Endpoint, credentials: TlsCredentials, body: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const sending = request({
      ...credentials.material(),
      host,
      port,
      method: "POST",
      path: "/news",
      agent: false,
      headers: { "content-type": "application/json", "content-length": Buffer.byteLength(body) },
      checkServerIdentity: (_host, certificate) => {
        try {
          assertPeer(parsePeerIdentity(certificate.subjectaltname), "watchdog");
          return undefined;
        } catch (error) {
          return error as Error;
        }
      },
    });
    const deadline = setTimeout(() => sending.destroy(new Error("no answer in time")), TIMEOUT_MS);
    sending.on("response", (response) => {
      response.resume();
      clearTimeout(deadline);
      const { statusCode = 0 } = response;
      resolve(statusCode === 204 ? undefined : `it answers ${statusCode}; its log says why`);
    });
    sending.on("error", (error) => {
      clearTimeout(deadline);
      resolve(`${error.message}; see whether it runs and whether the network lets this process through`);
    });
    sending.end(body);
  });
}
