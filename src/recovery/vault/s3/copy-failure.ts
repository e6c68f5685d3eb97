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

export type BucketLocation = { readonly endpoint: string; readonly bucket: string };

type S3Error = {
  readonly name?: string;
  readonly message?: string;
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number | undefined };
};

const NO_BUCKET = "create one with Object Lock, which most stores can enable only at bucket creation";
const TLS_ERROR = /CERT|SELF_SIGNED|UNABLE_TO|ERR_TLS|EPROTO/;
/** Transfer errors, which have the status of an invalid request. */
const TRANSFER_ERRORS = ["RequestTimeout", "IncompleteBody", "BadDigest"];

type ErrorMapping = {
  /** The S3 error names. */
  readonly names: readonly string[];
  /** The HTTP status that matches if none of the names does. */
  readonly status?: number;
  readonly code: CopyFailureDetail["code"];
  readonly formatMessage: (location: BucketLocation, action: string) => string;
};

/** The first entry that matches an error is used. */
const ERROR_MAPPINGS: readonly ErrorMapping[] = [
  {
    names: ["NoSuchBucket"],
    code: "Bucket",
    formatMessage: ({ endpoint, bucket }) => `there is no bucket ${bucket} at ${endpoint}: ${NO_BUCKET}`,
  },
  {
    names: ["ObjectLockConfigurationNotFoundError"],
    code: "Bucket",
    // MinIO returns this for a missing bucket too.
    formatMessage: ({ bucket }) => `the bucket ${bucket} is missing or has no Object Lock: ${NO_BUCKET}`,
  },
  {
    names: ["InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken"],
    code: "Rights",
    formatMessage: ({ endpoint }) =>
      `${endpoint} does not accept the access key: check accessKeyIdPath and secretAccessKeyPath`,
  },
  {
    names: ["RequestTimeTooSkewed"],
    code: "Rights",
    formatMessage: ({ endpoint }) =>
      `the clocks of this host and of ${endpoint} differ too much: synchronize them with NTP`,
  },
  {
    names: ["AccessDenied"],
    status: 403,
    code: "Rights",
    formatMessage: ({ bucket }, action) =>
      `the access key may not ${action} in ${bucket}: give it the permissions that docs/guides/dr/s3-copies.md lists`,
  },
  { names: ["NoSuchUpload"], code: "UploadGone", formatMessage: () => "the store has discarded an unfinished upload" },
  {
    names: ["NoSuchKey", "NoSuchVersion"],
    status: 404,
    code: "NotFound",
    formatMessage: ({ endpoint, bucket }) => `${endpoint} has no such object in ${bucket}`,
  },
];

/**
 * Turns an error of the client library into a {@link CopyFailure}; one that is a CopyFailure already is returned as it
 * is. `action` says what was tried, such as "store objects".
 */
export function toCopyFailure(error: unknown, location: BucketLocation, action: string): unknown {
  if (error instanceof CopyFailure) {
    return error;
  }
  const s3Error = error as S3Error;
  const status = s3Error.$metadata?.httpStatusCode;
  const mapping = ERROR_MAPPINGS.find(
    ({ names, status: mappedStatus }) =>
      names.includes(s3Error.name ?? "") || (mappedStatus !== undefined && mappedStatus === status),
  );
  return mapping === undefined
    ? new CopyFailure(
        isRejection(s3Error) ? "Rejected" : "Unreachable",
        formatUnmappedError(s3Error, location, action),
        error,
      )
    : new CopyFailure(mapping.code, mapping.formatMessage(location, action), error);
}

export const hasCopyCode = (error: unknown, ...codes: readonly CopyFailureDetail["code"][]): boolean =>
  error instanceof CopyFailure && codes.includes(error.detail.code);

const isRejection = ({ name = "", $metadata }: S3Error): boolean =>
  [400, 501].includes($metadata?.httpStatusCode ?? 0) && !TRANSFER_ERRORS.includes(name);

function formatUnmappedError(
  { name, message, code = "", $metadata }: S3Error,
  location: BucketLocation,
  action: string,
): string {
  if (TLS_ERROR.test(code)) {
    const remedy = "set copies.caPath to its CA certificate";
    return `the certificate of ${location.endpoint} is not trusted (${code}): ${remedy}`;
  }
  const hasResponse = $metadata?.httpStatusCode !== undefined;
  const remedy = hasResponse ? "check the store's log" : "check the network, the firewall and copies.endpoint";
  const reason = [code, message].filter((text) => text !== undefined && text !== "").join(", ");
  return `${location.endpoint} did not ${action} (${reason === "" ? (name ?? "") : reason}): ${remedy}`;
}
