/**
 * Kubernetes client errors: one code per cause, with the fix in the message. Errors from the server and from Node are
 * translated only here, and the original stays in `cause`. The logged field "says" has the server's message.
 */
import { Failure, messageOf } from "../../lib/failure.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

/** A field that failed the server's validation. */
export type InvalidField = { readonly field: string; readonly message: string };

export type KubeFailureDetail =
  | { readonly code: "NotFound"; readonly says: string }
  /** `create` of an existing object. */
  | { readonly code: "AlreadyExists"; readonly says: string }
  /** The object changed meanwhile, another manager owns the field, or a precondition does not hold. */
  | { readonly code: "Conflict"; readonly says: string }
  /** The server, a policy or a webhook rejected the object. Retrying does not help. */
  | { readonly code: "Refused"; readonly says: string; readonly fields: readonly InvalidField[] }
  /** Refused by RBAC, or by an admission plug-in. */
  | { readonly code: "Forbidden"; readonly says: string }
  | { readonly code: "Unauthorized"; readonly says: string }
  /** The resource version or the page is too old: list again. */
  | { readonly code: "Expired"; readonly says: string }
  | { readonly code: "TooManyRequests"; readonly says: string; readonly retryAfterMs: number }
  /** A 5xx status. */
  | { readonly code: "ServerTrouble"; readonly says: string; readonly status: number; readonly retryAfterMs?: number }
  /** No connection, or it closed before the response. The request may have been executed. */
  | { readonly code: "Unreachable"; readonly reason: string }
  /** No response arrived in time. */
  | { readonly code: "TimedOut"; readonly afterMs: number }
  | { readonly code: "Untrusted"; readonly reason: string }
  /** A malformed response. */
  | { readonly code: "BadAnswer"; readonly reason: string }
  /** The caller's signal was aborted. */
  | { readonly code: "Aborted" }
  /** There is no usable kubeconfig or service account. */
  | { readonly code: "AccessUnusable"; readonly reason: string };

export type KubeFailureCode = KubeFailureDetail["code"];

export class KubeFailure extends Failure<KubeFailureDetail> {}

/** Whether `error` is a {@link KubeFailure} with one of the codes. */
export function hasKubeCode(
  error: unknown,
  ...codes: readonly [KubeFailureCode, ...KubeFailureCode[]]
): error is KubeFailure {
  return error instanceof KubeFailure && codes.includes(error.detail.code);
}

/** The relevant fields of metav1.Status. */
type Status = {
  readonly reason?: string;
  readonly message?: string;
  readonly code?: number;
  readonly details?: {
    readonly retryAfterSeconds?: number;
    readonly causes?: readonly { readonly field?: string; readonly message?: string; readonly reason?: string }[];
  };
};

/** A refusal as it arrived: over HTTP, or as an ERROR event of a watch (then `status` is the code inside). */
export type Refusal = {
  /** The request that was refused, such as `GET /api/v1/pods`. */
  readonly request: string;
  readonly status: number;
  readonly body: string;
  readonly retryAfterSeconds?: number | undefined;
};

export function parseRefusal({ request, status, body, retryAfterSeconds }: Refusal): KubeFailure {
  const apiStatus = parseStatus(body);
  const says = apiStatus.message ?? (body === "" ? `status ${status}` : body.slice(0, 1_000));
  const retrySeconds = retryAfterSeconds ?? apiStatus.details?.retryAfterSeconds;
  const retryAfterMs = retrySeconds === undefined ? undefined : retrySeconds * 1_000;
  return failureOf({ status, says, apiStatus, retryAfterMs }, (remedy) => `${request}: ${says}; ${remedy}`);
}

type ParsedRefusal = {
  readonly status: number;
  readonly says: string;
  readonly apiStatus: Status;
  readonly retryAfterMs: number | undefined;
};
type MessageFormatter = (remedy: string) => string;

/** Admission plug-ins use the same status as RBAC, but no permission helps against them. */
function adviseOnForbidden(says: string): string {
  if (says.includes("must support resize")) {
    return "the claim's storage class needs allowVolumeExpansion: set that if its driver supports it, or use another class";
  }
  return says.includes("exceeded quota")
    ? "raise the namespace's ResourceQuota, or request less"
    : "grant the permission through RBAC (the chart's roles have what Twinrun needs), or contact the policy's owner";
}

function failureOf(refusal: ParsedRefusal, formatMessage: MessageFormatter): KubeFailure {
  const { status, says, apiStatus, retryAfterMs } = refusal;
  switch (status) {
    case 401:
      return new KubeFailure(
        { code: "Unauthorized", says },
        formatMessage("the token or certificate is not valid any more: renew it, and check the clock of this machine"),
      );
    case 403:
      return new KubeFailure({ code: "Forbidden", says }, formatMessage(adviseOnForbidden(says)));
    case 404:
      return new KubeFailure(
        { code: "NotFound", says },
        formatMessage("install the resource or create the object first"),
      );
    case 409:
      return apiStatus.reason === "AlreadyExists"
        ? new KubeFailure(
            { code: "AlreadyExists", says },
            formatMessage("choose another name or delete the existing object"),
          )
        : new KubeFailure({ code: "Conflict", says }, formatMessage("read the object again and retry"));
    case 410:
      return new KubeFailure({ code: "Expired", says }, formatMessage("list again"));
    case 429:
      return new KubeFailure(
        { code: "TooManyRequests", says, retryAfterMs: retryAfterMs ?? 1_000 },
        formatMessage("wait; if this persists, raise Twinrun's share in API Priority and Fairness"),
      );
    default:
      return status >= 500 ? serverError(refusal, formatMessage) : refused(refusal, formatMessage);
  }
}

function serverError(
  { status, says, apiStatus, retryAfterMs }: ParsedRefusal,
  formatMessage: MessageFormatter,
): KubeFailure {
  // After etcd was restored from a backup, versions that were seen earlier do not exist yet.
  if (apiStatus.details?.causes?.some(({ reason }) => reason === "ResourceVersionTooLarge") === true) {
    return new KubeFailure({ code: "Expired", says }, formatMessage("list again"));
  }
  return new KubeFailure(
    { code: "ServerTrouble", says, status, ...omitUndefined({ retryAfterMs }) },
    formatMessage("check the API server, etcd and any webhook named in the response"),
  );
}

function refused({ says, apiStatus }: ParsedRefusal, formatMessage: MessageFormatter): KubeFailure {
  const fields = (apiStatus.details?.causes ?? []).map(({ field = "", message = "" }) => ({ field, message }));
  return new KubeFailure({ code: "Refused", says, fields }, formatMessage("correct the reported fields"));
}

function parseStatus(body: string): Status {
  try {
    const parsed: unknown = JSON.parse(body);
    return typeof parsed === "object" && parsed !== null ? parsed : {};
  } catch {
    return {}; // Proxies return HTML, and some paths return plain text.
  }
}

const codeOf = (error: unknown): string => {
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === "string" ? code : "";
};

const untrusted = /^(CERT_|DEPTH_ZERO_|SELF_SIGNED_|UNABLE_TO_|INVALID_|ERR_TLS_CERT_|ERR_SSL_|EPROTO$|ERR_OSSL_)/;

/** Translates a connection error from Node. */
export function parseConnectionFailure(error: unknown, server: string): KubeFailure {
  if (error instanceof KubeFailure) {
    return error;
  }
  const [code, text] = [codeOf(error), messageOf(error)];
  if (untrusted.test(code)) {
    return new KubeFailure(
      { code: "Untrusted", reason: code },
      `TLS verification with the API server at ${server} failed (${text}): provide its CA and a client certificate or ` +
        "token that it accepts, and check the clocks",
      { cause: error },
    );
  }
  return new KubeFailure(
    { code: "Unreachable", reason: code === "" ? text : code },
    `the API server at ${server} cannot be reached (${text}): check that it is running, its address and the network`,
    { cause: error },
  );
}

export function timedOut(request: string, afterMs: number): KubeFailure {
  return new KubeFailure(
    { code: "TimedOut", afterMs },
    `${request}: no response for ${Math.round(afterMs)} ms; check the API server and the network`,
  );
}

export function badResponse(request: string, reason: string, cause?: unknown): KubeFailure {
  return new KubeFailure(
    { code: "BadAnswer", reason },
    `${request}: ${reason}; check that the address is that of an API server and that no proxy changes its responses`,
    { cause },
  );
}

export function aborted(request: string): KubeFailure {
  return new KubeFailure({ code: "Aborted" }, `${request}: aborted by the caller`);
}

export function accessUnusable(reason: string, remedy: string, cause?: unknown): KubeFailure {
  return new KubeFailure({ code: "AccessUnusable", reason }, `${reason}: ${remedy}`, { cause });
}

/** An API server that has just started rejects writes until its admission plugins have filled their caches. */
export const isAdmissionStarting = ({ message }: Error): boolean =>
  /not yet synced to use for admission|not yet ready to handle request/.test(message);
