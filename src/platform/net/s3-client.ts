/** S3 client factory. The library is loaded when it is needed: it takes half a second and 30 MB. */
import type * as Library from "@aws-sdk/client-s3";
import { Agent } from "node:https";
import { omitUndefined } from "../../lib/omit-undefined.ts";
import { createProxyAgent } from "./proxy-agent.ts";
import { readConfigText } from "../linux/config-text.ts";

export type S3Access = {
  readonly endpoint: string;
  readonly region: string;
  readonly pathStyle: boolean;
  readonly accessKeyIdPath: string;
  readonly secretAccessKeyPath: string;
  readonly caPath?: string | undefined;
};

type FileField = "accessKeyIdPath" | "secretAccessKeyPath" | "caPath";

export type S3ClientOptions = {
  /** The name under which users configure a file. */
  readonly nameOf: (field: FileField) => string;
  /** Creates the error for a file or package that is missing on this host. */
  readonly createFailure: (message: string, cause?: unknown) => Error;
};

export type S3Connection = { readonly library: typeof Library; readonly client: Library.S3Client };

const CONNECT_TIMEOUT_MS = 10_000;
const IDLE_TIMEOUT_MS = 120_000;
/** A changed access key takes effect within this time. */
const CREDENTIALS_TTL_MS = 60_000;
const ignore = (): undefined => undefined;
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** Sends no request yet. */
export async function openS3Client(access: S3Access, options: S3ClientOptions): Promise<S3Connection> {
  const library = await import("@aws-sdk/client-s3").catch((error: unknown) => {
    const message = "the package @aws-sdk/client-s3 is missing: install Twinrun with its optional packages";
    throw options.createFailure(message, error);
  });
  const { caPath, endpoint, region, pathStyle } = access;
  const ca = caPath === undefined ? undefined : readLocal(caPath, "caPath", options);
  const agent = { keepAlive: true, ...omitUndefined({ ca }) };
  const proxied = await createProxyAgent(new URL(endpoint), { ...agent, timeout: IDLE_TIMEOUT_MS });
  const client = new library.S3Client({
    endpoint,
    region,
    forcePathStyle: pathStyle,
    // Credentials are always given, or the library would look for some elsewhere.
    credentials: () =>
      Promise.resolve().then(() => ({
        accessKeyId: readLocal(access.accessKeyIdPath, "accessKeyIdPath", options).trim(),
        secretAccessKey: readLocal(access.secretAccessKeyPath, "secretAccessKeyPath", options).trim(),
        expiration: new Date(Date.now() + CREDENTIALS_TTL_MS),
      })),
    logger: SILENT, // Failures are reported by the caller.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    requestHandler: {
      connectionTimeout: CONNECT_TIMEOUT_MS,
      socketTimeout: IDLE_TIMEOUT_MS,
      httpAgent: proxied ?? agent,
      httpsAgent: proxied ?? new Agent(agent),
    },
  });
  return { library, client };
}

function readLocal(path: string, field: FileField, { nameOf, createFailure }: S3ClientOptions): string {
  let text: string;
  try {
    text = readConfigText(path);
  } catch (error) {
    throw createFailure(`the file of ${nameOf(field)} cannot be read: ${String(error)}`, error);
  }
  if (text.trim() === "") {
    throw createFailure(`${path} of ${nameOf(field)} is empty`);
  }
  return text;
}
