/** HTTP client for the console server. Watches use a WebSocket instead: see watch-connection.ts. */
import {
  CONSOLE_HEADER,
  CONSOLE_KEY_HEADER,
  type CallRequest,
  type ConsoleClusters,
  type ConsoleError,
  KEY_PROTOCOL_PREFIX,
  SIGNED_IN_PATH,
  type SignInResponse,
  type SignInRequest,
  TRANSFER_STORE,
} from "../api/console-protocol.ts";

/** A refusal, with the message to show. */
export class ServerRefusal extends Error {
  readonly code: string;

  constructor({ code, says }: ConsoleError) {
    super(says);
    this.code = code;
  }
}

const KEY_ITEM = "twinrun-key";
/** The key of a local console; undefined in a cluster, where the browser has a cookie. */
const readSessionKey = (): string | undefined => sessionStorage.getItem(KEY_ITEM) ?? undefined;

/** `path` may have a query. */
export function openSocket(path: string, protocol: string): WebSocket {
  const key = readSessionKey();
  const protocols = [protocol, ...(key === undefined ? [] : [KEY_PROTOCOL_PREFIX + key])];
  return new WebSocket(location.origin.replace(/^http/, "ws") + path, protocols);
}

/** Longer than the server waits for an API server. */
const REQUEST_TIMEOUT_MS = 30_000;
/** The timeout of each early attempt of a read-only request: a replica whose node has just failed never responds. */
const EARLY_ATTEMPT_TIMEOUTS_MS = [2_000, 2_000, 4_000, 4_000];

async function post<T>(path: string, body: object, timeoutMs = REQUEST_TIMEOUT_MS, signal?: AbortSignal): Promise<T> {
  const key = readSessionKey();
  const response = await fetch(path, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      [CONSOLE_HEADER]: "1",
      ...(key === undefined ? {} : { [CONSOLE_KEY_HEADER]: key }),
    },
    body: JSON.stringify(body),
    signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal === undefined ? [] : [signal])]),
  }).catch(() => {
    throw new ServerRefusal({ code: "Away", says: "the console server is not responding" });
  });
  const result = (await response.json().catch(() => ({}))) as T & Partial<ConsoleError>;
  if (!response.ok) {
    throw new ServerRefusal({ code: result.code ?? "Failed", says: result.says ?? `status ${response.status}` });
  }
  return result;
}

async function postWithRetry<T>(path: string, body: object): Promise<T> {
  for (const timeoutMs of EARLY_ATTEMPT_TIMEOUTS_MS) {
    try {
      return await post<T>(path, body, timeoutMs);
    } catch (error) {
      if ((error as ServerRefusal).code !== "Away") {
        throw error;
      }
    }
  }
  return post(path, body);
}

/** Doctor makes several API requests per VM, and a support bundle runs doctor, too. */
const DIAGNOSTICS_TIMEOUT_MS = 600_000;

export const call = <T = unknown>(request: CallRequest, signal?: AbortSignal): Promise<T> =>
  post(
    "/api/call",
    request,
    request.verb === "examine" || request.verb === "bundle" ? DIAGNOSTICS_TIMEOUT_MS : REQUEST_TIMEOUT_MS,
    signal,
  );

type Renewal = Pick<ConsoleClusters, "renewInMs">;
const RENEW_CHECK_MS = 10_000;
let renewAtMs = Infinity;
let renewal: Promise<unknown> = Promise.resolve();
setInterval(() => void renewSession(), RENEW_CHECK_MS);

function scheduleRenewal<T extends Renewal>(result: T): T {
  renewAtMs = Date.now() + (result.renewInMs ?? Infinity);
  return result;
}

/** Renews the identity provider's token if that is due. Never throws: a failed renewal is retried at the next check. */
export async function renewSession(): Promise<void> {
  if (Date.now() >= renewAtMs) {
    renewAtMs = Date.now() + RENEW_CHECK_MS;
    renewal = navigator.locks
      // Tabs share the cookie and take turns, because many providers end a session whose refresh token is used twice.
      .request("twinrun-renewal", async () => void scheduleRenewal(await post<Renewal>("/api/renew", {})))
      .catch(() => undefined);
  }
  await renewal;
}

export async function readClusters(): Promise<ConsoleClusters> {
  const clusters = scheduleRenewal(await postWithRetry<ConsoleClusters>("/api/clusters", {}));
  if (clusters.renewInMs !== 0) {
    return clusters;
  }
  await renewSession();
  return postWithRetry("/api/clusters", {});
}

/** The other tabs may be connected to another replica, which does not learn that the user has signed out. */
const signOuts = new BroadcastChannel("twinrun-sign-out");
signOuts.addEventListener("message", () => {
  location.reload();
});

export async function signOut(cluster: string): Promise<void> {
  await post("/api/sign-out", { cluster });
  indexedDB.deleteDatabase(TRANSFER_STORE); // The next user of this browser must not find the disks of this one.
  signOuts.postMessage(cluster);
}

export async function signIn(request: SignInRequest): Promise<SignInResponse> {
  const result = await post<SignInResponse>("/api/sign-in", request);
  if (result.key !== undefined) {
    sessionStorage.setItem(KEY_ITEM, result.key);
  }
  return result;
}

/**
 * Signs in with the credential in the URL: the ticket of `kubectl twinrun console`, or the identity provider's
 * response. It is removed from the URL first, to keep it out of the browser history.
 */
export async function signInFromUrl(): Promise<void> {
  const { pathname, search, hash } = location;
  const [, ticket] = /^#ticket=([\w-]+)$/.exec(hash) ?? [];
  if (ticket !== undefined) {
    history.replaceState(null, "", pathname + search);
    await signIn({ ticket });
  } else if (pathname === SIGNED_IN_PATH) {
    history.replaceState(null, "", "/");
    const { returnTo = "/" } = await signIn({ answer: search });
    history.replaceState(null, "", returnTo);
  }
}
