/**
 * Kubeconfig loader, compatible with kubectl (client-go, tools/clientcmd). Files are merged, and the first definition
 * wins. Missing files are skipped. A null or empty field is unset.
 */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { KubeConfig } from "@kubernetes/client-node";
import { readConfigText, readPemFile } from "../linux/config-text.ts";
import { TextFailure } from "../../lib/decode-text.ts";
import { isJson, type Json, readObject, readObjects, readText } from "../../lib/json-merge.ts";
import type { Access, ServerTls } from "./server-access.ts";
import { accessUnusable } from "./kube-failure.ts";
import type { ExecCredentialProvider } from "./exec-credentials.ts";
import { parseYamlDocuments } from "./yaml-documents.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

type Entry = { readonly name: string; readonly content: Json };
type Kubeconfig = {
  readonly currentContext: string | undefined;
  readonly clusters: readonly Entry[];
  readonly users: readonly Entry[];
  readonly contexts: readonly Entry[];
};

/** Throws AccessUnusable. */
export async function openKubeconfig(
  paths: readonly string[],
  requestedContext: string | undefined,
  execProvider: ExecCredentialProvider,
): Promise<Access> {
  const config = merge(await readKubeconfigs(paths));
  const contextName = requestedContext ?? config.currentContext ?? "";
  const resolved = resolveContext(config, contextName, paths.join(", "));
  const access = accessOf(resolved);
  // Like kubectl, sends impersonation headers but no credentials to a server without TLS.
  return access.server.protocol === "https:" ? addCredentials(resolved, access, execProvider) : access;
}

/** Throws AccessUnusable if none of the files exists, or one is invalid. */
export async function readKubeconfigs(paths: readonly string[]): Promise<readonly Kubeconfig[]> {
  const found = (await Promise.all(paths.map(readConfig))).filter((config) => config !== undefined);
  if (found.length === 0) {
    throw accessUnusable(
      `${paths.join(", ")} cannot be read: there is no such file`,
      "correct KUBECONFIG or --kubeconfig",
    );
  }
  return found;
}

export const listContextNames = (configs: readonly Kubeconfig[]): readonly string[] => [
  ...new Set(configs.flatMap(({ contexts }) => contexts.map(({ name }) => name))),
];

type ResolvedContext = {
  readonly contextName: string;
  readonly cluster: Json;
  readonly user: Json;
  readonly namespace: string | undefined;
};

function resolveContext(config: Kubeconfig, contextName: string, source: string): ResolvedContext {
  const context = findEntry(config.contexts, contextName);
  if (context === undefined) {
    const names = listContextNames([config]).join(", ");
    throw accessUnusable(
      contextName === "" ? `${source} has no current context` : `${source} has no context "${contextName}"`,
      names === "" ? "name a kubeconfig that has contexts" : `choose one of: ${names}`,
    );
  }
  const cluster = findEntry(config.clusters, readText(context, "cluster") ?? "") ?? {};
  if (readText(cluster, "server") === undefined) {
    throw accessUnusable(`${source} has no server for context ${contextName}`, "name the cluster's server in it");
  }
  const userName = readText(context, "user");
  const user = userName === undefined ? {} : findUser(config, userName, cluster);
  if (user === undefined) {
    throw accessUnusable(
      `${source} has no user "${userName}" for context ${contextName}`,
      "add the user, or correct its name",
    );
  }
  return { contextName, cluster, user, namespace: readText(context, "namespace") };
}

/** A server without TLS is sent no credentials, so its user need not exist. */
const findUser = ({ users }: Kubeconfig, name: string, cluster: Json): Json | undefined =>
  findEntry(users, name) ?? (/^http:/i.test(readText(cluster, "server") ?? "") ? {} : undefined);

function accessOf({ cluster, user, namespace }: ResolvedContext): Access {
  const tls = readServerTls(cluster);
  const isSecure = tls.ca !== undefined || tls.rejectUnauthorized === false || hasCertificate(user);
  return {
    server: parseServer(readText(cluster, "server") ?? "", isSecure),
    tls,
    headers: listImpersonation(user),
    namespace,
    proxyUrl: readText(cluster, "proxy-url"),
  };
}

/** Also accepts a bare HOST:PORT. The scheme then depends on whether TLS settings are present. */
function parseServer(server: string, isSecure: boolean): URL {
  const hasScheme = /^[a-z][a-z0-9+.-]*:\/\/[^/]/i.test(server);
  const url = hasScheme ? server : `${isSecure ? "https" : "http"}://${server}`;
  if (!URL.canParse(url) || (!hasScheme && new URL(url).pathname !== "/")) {
    throw accessUnusable(`${server} is not a URL`, "write the cluster's server as https://HOST:PORT");
  }
  return new URL(url);
}

async function addCredentials(
  resolved: ResolvedContext,
  access: Access,
  execProvider: ExecCredentialProvider,
): Promise<Access> {
  const { user, cluster } = resolved;
  const staticAccess: Access = {
    ...access,
    tls: { ...access.tls, ...readCertificate(user) },
    headers: { ...access.headers, ...readAuthorization(user) },
  };
  // A user with a token, password or certificate needs no credential plug-in.
  if (staticAccess.headers["authorization"] !== undefined || staticAccess.tls.cert !== undefined) {
    return staticAccess;
  }
  if (isJson(user["exec"])) {
    const { token, certificate } = await execProvider.getCredential(
      user["exec"],
      toExecClusterInfo(cluster, staticAccess.tls),
    );
    return {
      ...staticAccess,
      tls: { ...staticAccess.tls, ...certificate },
      headers: { ...staticAccess.headers, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }) },
    };
  }
  return isJson(user["auth-provider"]) ? applyAuthProvider(resolved, staticAccess) : staticAccess;
}

const EXEC_EXTENSION = "client.authentication.k8s.io/exec";

/** The cluster info for a credential plug-in that sets provideClusterInfo. */
function toExecClusterInfo(cluster: Json, { ca }: ServerTls): Json {
  const config = readObjects(cluster, "extensions").find(({ name }) => name === EXEC_EXTENSION)?.["extension"];
  const fields = ["server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url", "disable-compression"];
  return {
    ...Object.fromEntries(fields.map((name) => [name, cluster[name] ?? undefined])),
    ...(ca === undefined ? {} : { "certificate-authority-data": Buffer.from(ca).toString("base64") }),
    ...omitUndefined({ config }),
  };
}

/** JSON is YAML too, and needs no parser to be loaded. Of several documents only the first counts. */
async function parseContent(text: string): Promise<unknown> {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return (await parseYamlDocuments(text))[0];
  }
}

/** Undefined for a file that is not there. */
async function readConfig(path: string): Promise<Kubeconfig | undefined> {
  let text: string;
  try {
    text = readConfigText(path);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === "ENOENT") {
      return undefined;
    }
    throw accessUnusable(
      `${path} cannot be read${formatContentError(cause)}`,
      "correct KUBECONFIG or make the file readable",
      cause,
    );
  }
  try {
    return parseConfig((await parseContent(text)) ?? {}, dirname(resolve(path)));
  } catch (cause) {
    const [message = ""] = (cause as Error).message.split("\n");
    throw accessUnusable(
      `${path} is not a kubeconfig (${message})`,
      "correct it until `kubectl config view` accepts it",
      cause,
    );
  }
}

/** Relative paths, including a command that contains a slash, are resolved against the file's directory. */
function parseConfig(config: unknown, directory: string): Kubeconfig {
  if (!isJson(config)) {
    throw new TypeError("it has no fields");
  }
  const list = (plural: string, singular: string): readonly Entry[] => {
    const entries = config[plural] ?? [];
    if (!Array.isArray(entries)) {
      throw new TypeError(`${plural} is not a list`);
    }
    return entries.filter(isJson).map((entry) => ({
      name: readText(entry, "name") ?? "",
      content: readObject(entry, singular),
    }));
  };
  const absolute = (content: Json, fields: readonly string[]): Json => {
    const paths = fields.flatMap((field) => {
      const path = readText(content, field);
      return path === undefined ? [] : [[field, resolve(directory, path)] as const];
    });
    return { ...content, ...Object.fromEntries(paths) };
  };
  return {
    currentContext: readText(config, "current-context"),
    contexts: list("contexts", "context"),
    clusters: list("clusters", "cluster").map(({ name, content }) => ({
      name,
      content: absolute(content, ["certificate-authority"]),
    })),
    users: list("users", "user").map(({ name, content }) => {
      const { exec } = content;
      const isPath = readText(exec, "command")?.includes("/") === true;
      return {
        name,
        content: {
          ...absolute(content, ["client-certificate", "client-key", "tokenFile"]),
          ...(isPath && isJson(exec) ? { exec: absolute(exec, ["command"]) } : {}),
        },
      };
    }),
  };
}

const merge = (configs: readonly Kubeconfig[]): Kubeconfig => ({
  currentContext: configs.map(({ currentContext }) => currentContext).find((name) => name !== undefined),
  clusters: configs.flatMap(({ clusters }) => clusters),
  users: configs.flatMap(({ users }) => users),
  contexts: configs.flatMap(({ contexts }) => contexts),
});

const findEntry = (entries: readonly Entry[], name: string): Json | undefined =>
  entries.find((entry) => entry.name === name)?.content;

/** Data wins over a file, as with kubectl. */
function readPem(content: Json, dataField: string, pathField: string): Buffer | undefined {
  const data = readText(content, dataField);
  const path = readText(content, pathField);
  return data === undefined
    ? path === undefined
      ? undefined
      : readNamedFile(path, readPemFile)
    : Buffer.from(data, "base64");
}

/** Empty for the error of a system call, which the remedy covers. */
const formatContentError = (error: unknown): string =>
  error instanceof RangeError || error instanceof TextFailure ? ` (${error.message})` : "";

function readNamedFile<Content>(path: string, read: (path: string) => Content): Content {
  try {
    return read(path);
  } catch (cause) {
    throw accessUnusable(
      `${path}, named in the kubeconfig, cannot be read${formatContentError(cause)}`,
      "make it readable or correct it",
      cause,
    );
  }
}

function readServerTls(cluster: Json): ServerTls {
  const ca = readPem(cluster, "certificate-authority-data", "certificate-authority");
  const servername = readText(cluster, "tls-server-name");
  return {
    ...omitUndefined({ ca, servername }),
    ...(cluster["insecure-skip-tls-verify"] === true ? { rejectUnauthorized: false } : {}),
  };
}

const hasCertificate = (user: Json): boolean =>
  readText(user, "client-certificate-data") !== undefined || readText(user, "client-certificate") !== undefined;

function readCertificate(user: Json): ServerTls {
  const cert = readPem(user, "client-certificate-data", "client-certificate");
  const key = readPem(user, "client-key-data", "client-key");
  return cert === undefined || key === undefined ? {} : { cert, key };
}

/** Prefers the token file if it exists, because its token is newer. */
function readToken(user: Json): string | undefined {
  const [token, path] = [readText(user, "token"), readText(user, "tokenFile")];
  return path === undefined || (token !== undefined && !existsSync(path))
    ? token
    : readNamedFile(path, readConfigText).trim();
}

function readAuthorization(user: Json): Readonly<Record<string, string>> {
  const token = readToken(user);
  if (token !== undefined && token !== "") {
    return { authorization: `Bearer ${token}` };
  }
  const [name, password] = [readText(user, "username"), readText(user, "password")];
  return name === undefined
    ? {}
    : { authorization: `Basic ${Buffer.from(`${name}:${password ?? ""}`).toString("base64")}` };
}

/** Impersonation headers. They require a user name. */
function listImpersonation(user: Json): Record<string, string | readonly string[]> {
  const listTexts = (value: unknown): readonly string[] =>
    Array.isArray(value) ? value.map(String).map(toHeader) : [];
  const [name, uid, groups] = [readText(user, "as"), readText(user, "as-uid"), listTexts(user["as-groups"])];
  if (name === undefined) {
    return {};
  }
  const extra = Object.entries(readObject(user, "as-user-extra")).map(([key, values]) => [
    `impersonate-extra-${escapeHeaderName(key)}`,
    listTexts(values),
  ]);
  return {
    "impersonate-user": toHeader(name),
    ...(uid === undefined ? {} : { "impersonate-uid": toHeader(uid) }),
    ...(groups.length === 0 ? {} : { "impersonate-group": groups }),
    ...(Object.fromEntries(extra) as Record<string, readonly string[]>),
  };
}

/** Node encodes headers as Latin-1, but the API server expects UTF-8. */
const toHeader = (value: string): string => Buffer.from(value).toString("latin1");

/** Percent-encodes characters that are invalid in a header name. The API server decodes them. */
const escapeHeaderName = (key: string): string =>
  [...Buffer.from(key)]
    .map((byte) => {
      const character = String.fromCharCode(byte);
      return /[!#$&'*+.^_`|~0-9A-Za-z-]/.test(character)
        ? character
        : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
    })
    .join("");

/** Runs the user's auth-provider. The library caches the token and its expiry for the next call. */
async function applyAuthProvider({ contextName, cluster, user }: ResolvedContext, access: Access): Promise<Access> {
  const library = await import("@kubernetes/client-node");
  const text = JSON.stringify({
    "current-context": "only",
    clusters: [{ name: "only", cluster }],
    users: [{ name: "only", user }],
    contexts: [{ name: "only", context: { cluster: "only", user: "only" } }],
  });
  if (cachedLibraryConfig?.text !== text) {
    const opened = new library.KubeConfig();
    opened.loadFromString(text);
    cachedLibraryConfig = { text, opened };
  }
  const options: Parameters<KubeConfig["applyToHTTPSOptions"]>[0] = {};
  try {
    await cachedLibraryConfig.opened.applyToHTTPSOptions(options);
  } catch (cause) {
    throw accessUnusable(
      `the auth-provider of context ${contextName} failed (${String(cause)})`,
      "run `kubectl get nodes` to see what it needs",
      cause,
    );
  }
  const { headers } = options as { headers?: Record<string, string> };
  const given = Object.entries(headers ?? {}).map(([name, value]) => [name.toLowerCase(), value] as const);
  return { ...access, headers: { ...access.headers, ...Object.fromEntries(given) } };
}

let cachedLibraryConfig: { readonly text: string; readonly opened: KubeConfig } | undefined;
