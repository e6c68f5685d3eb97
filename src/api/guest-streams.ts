/**
 * VNC and serial consoles of a protected guest: subresources of its ProtectedVM, which the operator serves as an aggregated
 * API. A client opens them at the API server with a WebSocket:
 *
 *   GET /apis/subresources.twinrun.dev/v1alpha1/namespaces/NAMESPACE/protectedvms/NAME/{screen,serial}
 *       ?preserveSession=false    disconnect the current user; otherwise the response is 409 while it is in use
 *       ?session=ID               shared by all connections of one window, so that it never conflicts with itself
 *
 * Binary messages are bytes of the stream (RFB for VNC), split anywhere. Text messages come from the server and on the serial
 * console only: a message for the user. The close code determines whether to reconnect, see {@link STREAM_CLOSES}.
 *
 * The group is not that of ProtectedVMs, because the API server serves a version of a group from one place only.
 */
import { NAME_LENGTH_MAX, NAME_PATTERN } from "./fields.ts";

export const STREAM_GROUP = "subresources.twinrun.dev";
export const STREAM_VERSION = "v1alpha1";
export const STREAM_API_VERSION = `${STREAM_GROUP}/${STREAM_VERSION}`;
export const STREAM_PROTOCOL = "stream.twinrun.dev";

export const STREAM_KINDS = ["screen", "serial"] as const;
export type StreamKind = (typeof STREAM_KINDS)[number];

/** WebSocket close codes that give the reason why the server ends a stream. Any other code means a broken connection. */
export const STREAM_CLOSES = {
  /** The server is shutting down: reconnect immediately, to another replica. */
  stops: 1001,
  broken: 1011,
  /** The guest has failed over or switched over: reconnect immediately. */
  moved: 4001,
  /** Another user has taken over the stream: do not reconnect automatically. */
  takenOver: 4002,
  /** The user has lost permission. */
  forbidden: 4003,
} as const;
export type StreamClose = keyof typeof STREAM_CLOSES;

/** Returns the reconnect policy for a close code: immediately, with backoff, or only on request. */
export function reconnectPolicyOf(code: number): "atOnce" | "later" | "never" {
  switch (code) {
    case STREAM_CLOSES.moved:
    case STREAM_CLOSES.stops:
      return "atOnce";
    case STREAM_CLOSES.takenOver:
    case STREAM_CLOSES.forbidden:
      return "never";
    default:
      return "later";
  }
}

export type GuestStreamRequest = {
  readonly kind: StreamKind;
  readonly namespace: string;
  readonly name: string;
  readonly takesOver: boolean;
  /** Undefined if the client does not tell its connections apart. */
  readonly session: string | undefined;
};

export type ParsedStreamRequest =
  | { readonly tag: "stream"; readonly request: GuestStreamRequest }
  | { readonly tag: "unknownPath" }
  | { readonly tag: "wrong"; readonly message: string };

const PATH = new RegExp(
  `^/apis/${STREAM_API_VERSION.replaceAll(".", "[.]")}/namespaces/([^/]+)/protectedvms/([^/]+)/(${STREAM_KINDS.join("|")})$`,
);
const SESSION = /^[A-Za-z0-9-]{8,64}$/;
const OBJECT_NAME_LENGTH_MAX = 253;

/** Reads the path and query of a request. */
export function parseStreamRequest(path: string, query: ReadonlyMap<string, string>): ParsedStreamRequest {
  const guest = parseGuest(path);
  if (guest === undefined) {
    return { tag: "unknownPath" };
  }
  const preserves = query.get("preserveSession") ?? "true";
  if (preserves !== "true" && preserves !== "false") {
    return { tag: "wrong", message: "preserveSession must be true or false" };
  }
  const session = query.get("session");
  if (session !== undefined && !SESSION.test(session)) {
    return { tag: "wrong", message: "session must be 8 to 64 letters, digits and -" };
  }
  return { tag: "stream", request: { ...guest, takesOver: preserves === "false", session } };
}

function parseGuest(path: string): Pick<GuestStreamRequest, "kind" | "namespace" | "name"> | undefined {
  const [, namespace = "", name = "", subresource] = PATH.exec(path) ?? [];
  const kind = STREAM_KINDS.find((each) => each === subresource);
  const hasValidNames = isName(namespace, NAME_LENGTH_MAX) && isName(name, OBJECT_NAME_LENGTH_MAX);
  return kind === undefined || !hasValidNames ? undefined : { kind, namespace, name };
}

const isName = (text: string, lengthMax: number): boolean => NAME_PATTERN.test(text) && text.length <= lengthMax;
