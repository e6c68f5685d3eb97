/** Error responses of the aggregated API, as Kubernetes Status objects. */
import type { ServerResponse } from "node:http";
import type { Duplex } from "node:stream";

const REFUSAL_STATUSES = {
  BadRequest: 400,
  Unauthorized: 401,
  Forbidden: 403,
  NotFound: 404,
  Conflict: 409,
  TooManyRequests: 429,
  ServiceUnavailable: 503,
} as const;

/** The reason for a refusal, with a message that names the fix. */
export type StreamRefusal = {
  readonly reason: keyof typeof REFUSAL_STATUSES;
  readonly message: string;
  readonly retryAfterSeconds?: number;
};

type Encoded = { readonly status: number; readonly headers: Readonly<Record<string, string>>; readonly body: string };

function encodeRefusal({ reason, message, retryAfterSeconds }: StreamRefusal): Encoded {
  const status = REFUSAL_STATUSES[reason];
  const body = JSON.stringify({
    kind: "Status",
    apiVersion: "v1",
    metadata: {},
    status: "Failure",
    message,
    reason,
    code: status,
    details: { retryAfterSeconds },
  });
  const headers = {
    "content-type": "application/json",
    "content-length": String(Buffer.byteLength(body)),
    ...(retryAfterSeconds === undefined ? {} : { "retry-after": String(retryAfterSeconds) }),
  };
  return { status, headers, body };
}

export function refuseRequest(response: ServerResponse, refusal: StreamRefusal): void {
  const { status, headers, body } = encodeRefusal(refusal);
  response.writeHead(status, headers).end(body);
}

/** For a request that asked for another protocol, where Node gives the bare connection. */
export function refuseUpgrade(socket: Duplex, refusal: StreamRefusal): void {
  const { status, headers, body } = encodeRefusal(refusal);
  const lines = Object.entries({ ...headers, connection: "close" }).map(([name, value]) => `${name}: ${value}`);
  socket.end([`HTTP/1.1 ${status} ${refusal.reason}`, ...lines, "", body].join("\r\n"));
}
