/**
 * What the pages of the web console and its server say to each other.
 *
 *   POST /api/clusters   {}                       -> ConsoleClusters
 *   POST /api/sign-in    SignInRequest            -> SignInAnswer
 *   POST /api/renew      {}                       -> { renewInMs }, as in ConsoleClusters
 *   POST /api/sign-out   { cluster }              -> {}
 *   POST /api/call       CallRequest              -> the object, as the API server answers
 *   WebSocket /api/watch        each message in a WatchRequest, each message out a FeedMessage
 *   WebSocket /api/stream?...   with the fields of a ConsoleStreamRequest: the bytes of a guest's screen or serial line;
 *                               an empty message says that the guest is reached and the server is still there
 *   WebSocket /api/transfer     an import or an export, see transfer-protocol.ts
 *
 * An answer that is no success is a ConsoleError. A page names kinds and objects, and never an address or a path.
 */
import { z } from "zod";
import { type ObjectMeta } from "../../api/object-meta.ts";
import { SITE_NAME, SITE_NAME_RULE } from "../../api/site-credentials.ts";

/** Every request carries it with the value 1: pages of other sites cannot send it. */
export const CONSOLE_HEADER = "x-twinrun";
/** On a laptop it has the key of the session; there are no cookies, because any program on that host would get them. */
export const CONSOLE_KEY_HEADER = "x-twinrun-key";
/** On a VirtualMachine whose hardware somebody has begun to change, for which its protection ends for a while. */
export const CHANGING_LABEL = "twinrun.dev/changing";
export const WATCH_PROTOCOL = "watch.twinrun.dev";
/** A browser cannot send headers with a WebSocket, so the key is offered as a protocol with this prefix. */
export const KEY_PROTOCOL_PREFIX = "key.twinrun.dev.";
/** The database in the browser that has unfinished imports and exports. */
export const TRANSFER_STORE = "twinrun-transfers";
/** The server says at least this often that it is there. */
export const BEAT_MS = 1_000;
/** The page to which an identity provider sends the browser back; no cluster of a configuration can have this name. */
export const SIGNED_IN_PATH = "/_signed-in";

/**
 * A ChangingMachine is a VirtualMachine with {@link CHANGING_LABEL}, and an AgentPod is a pod of an agent. OperatorHealth is one
 * object, whose field `health` the server derives from the operator's Lease in the given namespace.
 */
export const WATCHED_KINDS = [
  "ProtectedVM",
  "GuestPair",
  "Node",
  "VirtualMachine",
  "Event",
  "SplitSitePair",
  "DRPolicy",
  "ChangingMachine",
  "AgentPod",
  "OperatorHealth",
] as const;
export type WatchedKind = (typeof WATCHED_KINDS)[number];

const NAME_RULE = 'a name of at most 253 characters without "/", "\\" and "%"';
/** A name becomes a part of a path, and must stay one part. */
const name = z.string(NAME_RULE).regex(/^(?![.]{1,2}$)[^/\\%]{1,253}$/, NAME_RULE);
const uid = z.string("a uid").min(1, "a uid").max(253, "a uid");
const cluster = z.string("the name of a cluster").min(1, "the name of a cluster").max(1_024, "the name of a cluster");
const id = z.int("a number").min(0, "a number");

const watchRequest = z.union([
  z.strictObject({
    tag: z.literal("watch"),
    id,
    cluster,
    kind: z.enum(WATCHED_KINDS, WATCHED_KINDS.join(" or ")),
    /** If no namespace is given, all namespaces are meant. */
    namespace: name.optional(),
    /** Only the object of this name. */
    name: name.optional(),
    /** For events: those of this one object, instead of those of all ProtectedVMs. */
    regarding: z.strictObject({ kind: name, name }).optional(),
  }),
  z.strictObject({ tag: z.literal("stop"), id }),
]);
export type WatchRequest = z.output<typeof watchRequest>;

export type ShownObject = { readonly apiVersion: string; readonly kind: string; readonly metadata: ObjectMeta };

export type FeedMessage =
  | { readonly tag: "beat" }
  /** A part of all objects there are; with the last part, whatever was there before and is not among them is gone. */
  | { readonly tag: "listed"; readonly id: number; readonly objects: readonly ShownObject[]; readonly isLast: boolean }
  | { readonly tag: "changed" | "deleted"; readonly id: number; readonly object: ShownObject }
  /** The API server does not answer; the console's server tries again, and lists anew. */
  | { readonly tag: "away"; readonly id: number; readonly says: string }
  /** The watch has ended: the user may not, is not signed in, or there is nothing of that kind. */
  | ({ readonly tag: "refused"; readonly id: number } & ConsoleError);

export type ConsoleError = { readonly code: string; readonly says: string };

/** The most lines of each container in a support bundle, which is in the server's memory several times while it is made. */
export const BUNDLE_LINES_MAX = 2_000;
const TAIL_RULE = `a whole number from 1 to ${BUNDLE_LINES_MAX}`;

const json = z.record(z.string(), z.unknown(), "an object");
/** The server accepts only the calls that the pages have a button for. */
const callRequest = z.discriminatedUnion("verb", [
  z.strictObject({
    verb: z.literal("create"),
    cluster,
    kind: z.enum(["ProtectedVM", "VirtualMachine", "SelfSubjectAccessReview", "SelfSubjectReview"]),
    namespace: name.optional(),
    name: name.optional(),
    labels: z.record(z.string(), z.string()).optional(),
    annotations: z.record(z.string(), z.string()).optional(),
    spec: json,
    isDry: z.boolean().optional(),
  }),
  z.strictObject({
    verb: z.literal("patch"),
    cluster,
    kind: z.enum(["ProtectedVM", "Node", "VirtualMachine", "PersistentVolumeClaim"]),
    namespace: name.optional(),
    name,
    patch: json,
    isDry: z.boolean().optional(),
  }),
  z.strictObject({
    verb: z.literal("remove"),
    cluster,
    kind: z.literal("ProtectedVM"),
    namespace: name,
    name,
    uid,
  }),
  /** The choices of a form. Answers a Known list, because a form works without them. */
  z.strictObject({
    verb: z.literal("list"),
    cluster,
    kind: z.enum(["StorageClass", "NetworkAttachmentDefinition", "PersistentVolumeClaim", "DataVolume"]),
    namespace: name.optional(),
  }),
  z.strictObject({
    verb: z.enum(["pause", "unpause"]),
    cluster,
    kind: z.literal("VirtualMachineInstance"),
    namespace: name,
    name,
  }),
  /** Doctor's findings, `{ groups }`: of a ProtectedVM that is not made yet, else of the cluster and its protected VMs. */
  z.strictObject({
    verb: z.literal("examine"),
    cluster,
    systemNamespace: name,
    namespace: name.optional(),
    name: name.optional(),
    draft: json.optional(),
  }),
  /** Answers a SupportBundle, of the cluster and the protected VMs that `examine` would look at. */
  z.strictObject({
    verb: z.literal("bundle"),
    cluster,
    systemNamespace: name,
    namespace: name.optional(),
    name: name.optional(),
    sinceSeconds: z.int("a number of seconds").min(1, "a number of seconds").optional(),
    tailLines: z.int(TAIL_RULE).min(1, TAIL_RULE).max(BUNDLE_LINES_MAX, TAIL_RULE).optional(),
  }),
  /** Answers `{ manifest }`, the YAML of a Secret for another site; without it while the operator has not issued it. */
  z.strictObject({
    verb: z.literal("credentials"),
    cluster,
    systemNamespace: name,
    site: z.string(SITE_NAME_RULE).regex(SITE_NAME, SITE_NAME_RULE),
    /** What the Secret is called at the other site. */
    secretName: name.optional(),
  }),
  /** Answers a Known IncidentReport. */
  z.strictObject({ verb: z.literal("incidents"), cluster, systemNamespace: name }),
  /** These two answer `{ says }`. An incident is a word on the watchdog's command line, so it must not look like a flag. */
  z.strictObject({
    verb: z.literal("acknowledge"),
    cluster,
    systemNamespace: name,
    incident: z.string("an incident").regex(/^\w[!-~]{0,511}$/, "an incident, such as node/node-a"),
    seconds: z.int("a number of seconds").min(1, "a number of seconds"),
  }),
  z.strictObject({ verb: z.literal("notify"), cluster, systemNamespace: name }),
]);
export type CallRequest = z.output<typeof callRequest>;

const streamRequest = z.strictObject({
  stream: z.enum(["screen", "serial"], "screen or serial"),
  cluster,
  namespace: name,
  name,
  /** All connections of one window share this id, so that the window is never locked out by itself. */
  session: z.string("an id").regex(/^[A-Za-z0-9-]{8,64}$/, "an id"),
  /** Takes the stream from the user who has it open. */
  takesOver: z.stringbool("true or false").optional(),
});
export type ConsoleStreamRequest = z.output<typeof streamRequest>;
/** A stream that was refused is closed with this and the status of the API server's answer, such as 4409. */
export const STREAM_REFUSED = 4_000;

const TOKEN_RULE = "a token without spaces, as `kubectl create token` prints it";
const PATH_RULE = "a path within the console";
/** Each way to sign in has a field that no other way has. */
const signInRequests = {
  token: z.strictObject({ cluster, token: z.string(TOKEN_RULE).regex(/^[\w.~+/=-]{1,8192}$/, TOKEN_RULE) }),
  ticket: z.strictObject({ ticket: z.string("a ticket").regex(/^[\w-]{1,128}$/, "a ticket") }),
  /** Begins at the identity provider. A second slash or a backslash would lead the browser to another site afterwards. */
  returnTo: z.strictObject({ cluster, returnTo: z.string(PATH_RULE).regex(/^\/(?!\/)[!-[\]-~]{0,2000}$/, PATH_RULE) }),
  /** The query with which the provider has sent the browser back. */
  answer: z.strictObject({ answer: z.string("a query").max(8_192, "a query of at most 8192 characters") }),
} as const;
export type SignInRequest = z.output<(typeof signInRequests)[keyof typeof signInRequests]>;
/** `key` is for a ticket, `address` is the provider's page, and `returnTo` is the page at which the user began to sign in. */
export type SignInAnswer = { readonly key?: string; readonly address?: string; readonly returnTo?: string };
const signOutRequest = z.strictObject({ cluster });

export type ConsoleClusters = {
  /** How a user signs in: with a token for each cluster, or by opening the address that the command has printed. */
  readonly signsInWith: "token" | "address";
  readonly clusters: readonly {
    readonly name: string;
    readonly isSignedIn: boolean;
    /** The host of the identity provider, if the cluster trusts one. */
    readonly provider?: string | undefined;
  }[];
  /** When the page has to ask for a new token of the provider; 0 if that is due. */
  readonly renewInMs?: number | undefined;
  /** The cluster to show first. */
  readonly current: string | undefined;
  /** The namespace in which Twinrun is installed. */
  readonly systemNamespace: string;
};

export const consoleRequests = {
  watchRequest,
  callRequest,
  streamRequest,
  signInRequests,
  signOutRequest,
} as const;
