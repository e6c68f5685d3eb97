/** Errors of S3 copies and restores. Each message includes the remedy. */
import { Failure } from "../../../lib/failure.ts";

export type CopyFailureDetail = {
  readonly code:
    /** The S3 store does not respond, or reports a transient error. */
    | "Unreachable"
    /** The bucket does not exist, or has no Object Lock. */
    | "Bucket"
    /** The access key is unknown, or has insufficient permissions. */
    | "Rights"
    /** The store rejects this request as invalid or unsupported. Other requests may succeed. */
    | "Rejected"
    /** A multipart upload no longer exists. */
    | "UploadGone"
    /** The store has no such point or object. */
    | "NotFound"
    /** The stored object differs from what was written. */
    | "Damaged"
    /** A file, an executable or free space is missing on this host. */
    | "Local";
};

export class CopyFailure extends Failure<CopyFailureDetail> {
  constructor(code: CopyFailureDetail["code"], message: string, cause?: unknown) {
    super({ code }, message, { cause });
  }
}

export type StorePlace = { readonly endpoint: string; readonly bucket: string };

type Answer = {
  readonly name?: string;
  readonly message?: string;
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number | undefined };
};

const NO_BUCKET = "create one with Object Lock, which most stores can enable only at bucket creation";
const TLS_ERROR = /CERT|SELF_SIGNED|UNABLE_TO|ERR_TLS|EPROTO/;
/** Transfer errors, which have the status of an invalid request. */
const TRANSFER_ERRORS = ["RequestTimeout", "IncompleteBody", "BadDigest"];

type Meaning = {
  /** The S3 error names. */
  readonly names: readonly string[];
  /** The HTTP status that matches if none of the names does. */
  readonly status?: number;
  readonly code: CopyFailureDetail["code"];
  readonly says: (place: StorePlace, action: string) => string;
};

/** The first entry that matches an error is used. */
const MEANINGS: readonly Meaning[] = [
  {
    names: ["NoSuchBucket"],
    code: "Bucket",
    says: ({ endpoint, bucket }) => `there is no bucket ${bucket} at ${endpoint}: ${NO_BUCKET}`,
  },
  {
    names: ["ObjectLockConfigurationNotFoundError"],
    code: "Bucket",
    // MinIO returns this for a missing bucket too.
    says: ({ bucket }) => `the bucket ${bucket} is missing or has no Object Lock: ${NO_BUCKET}`,
  },
  {
    names: ["InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken"],
    code: "Rights",
    says: ({ endpoint }) => `${endpoint} does not accept the access key: check accessKeyIdPath and secretAccessKeyPath`,
  },
  {
    names: ["RequestTimeTooSkewed"],
    code: "Rights",
    says: ({ endpoint }) => `the clocks of this host and of ${endpoint} differ too much: synchronize them with NTP`,
  },
  {
    names: ["AccessDenied"],
    status: 403,
    code: "Rights",
    says: ({ bucket }, action) =>
      `the access key may not ${action} in ${bucket}: give it the permissions that docs/guides/dr/s3-copies.md lists`,
  },
  { names: ["NoSuchUpload"], code: "UploadGone", says: () => "the store has discarded an unfinished upload" },
  {
    names: ["NoSuchKey", "NoSuchVersion"],
    status: 404,
    code: "NotFound",
    says: ({ endpoint, bucket }) => `${endpoint} has no such object in ${bucket}`,
  },
];

/**
 * Turns an error of the client library into a {@link CopyFailure}; one that is a CopyFailure already is returned as it
 * is. `action` says what was tried, such as "store objects".
 */
export function explainStoreError(error: unknown, place: StorePlace, action: string): unknown {
  if (error instanceof CopyFailure) {
    return error;
  }
  const answer = error as Answer;
  const status = answer.$metadata?.httpStatusCode;
  const meaning = MEANINGS.find(
    ({ names, status: own }) => names.includes(answer.name ?? "") || (own !== undefined && own === status),
  );
  return meaning === undefined
    ? new CopyFailure(isRejection(answer) ? "Rejected" : "Unreachable", explainSilence(answer, place, action), error)
    : new CopyFailure(meaning.code, meaning.says(place, action), error);
}

export const hasCopyCode = (error: unknown, ...codes: readonly CopyFailureDetail["code"][]): boolean =>
  error instanceof CopyFailure && codes.includes(error.detail.code);

const isRejection = ({ name = "", $metadata }: Answer): boolean =>
  [400, 501].includes($metadata?.httpStatusCode ?? 0) && !TRANSFER_ERRORS.includes(name);

function explainSilence({ name, message, code = "", $metadata }: Answer, place: StorePlace, action: string): string {
  if (TLS_ERROR.test(code)) {
    const remedy = "set copies.caPath to its CA certificate";
    return `the certificate of ${place.endpoint} is not trusted (${code}): ${remedy}`;
  }
  const isAnswer = $metadata?.httpStatusCode !== undefined;
  const remedy = isAnswer ? "check the store's log" : "check the network, the firewall and copies.endpoint";
  const reason = [code, message].filter((text) => text !== undefined && text !== "").join(", ");
  return `${place.endpoint} did not ${action} (${reason === "" ? (name ?? "") : reason}): ${remedy}`;
}
