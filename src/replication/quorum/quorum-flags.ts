/** The quorum's command line, turned into what it means or into a sentence that says what is wrong with it. */
import { parseArgs } from "node:util";
import { messageOf } from "../../lib/failure.ts";
import { FlagFailure } from "../../lib/flag-failure.ts";
import { parseHostPort } from "../../lib/host-port.ts";
import { LOG_LEVELS, type LogLevel } from "../../platform/telemetry/log.ts";
import type { EtcdOptions } from "./etcd-store.ts";
import { type TlsFiles } from "../../lib/endpoint.ts";

export type StoreChoice =
  | { readonly tag: "file"; readonly directory: string }
  | { readonly tag: "etcd"; readonly options: EtcdOptions }
  /** Without a namespace, that of the pod is used. */
  | { readonly tag: "lease"; readonly namespace: string | undefined };

export type QuorumFlags = {
  readonly hosts: readonly string[];
  readonly port: number;
  readonly store: StoreChoice;
  readonly tls: TlsFiles;
  /** The directory for the files that probes look at. */
  readonly healthDirectory: string | undefined;
  readonly recordsMax: number | undefined;
  readonly logLevel: LogLevel;
};

export const QUORUM_USAGE = `usage: twinrun quorum --listen HOST:PORT[,HOST:PORT...]
    --store file:DIRECTORY | etcd:URL[,URL...] | lease
    --cert FILE --key FILE --ca FILE [--etcd-cert FILE --etcd-key FILE] [--etcd-ca FILE] [--etcd-prefix PREFIX]
    [--etcd-user-file FILE --etcd-password-file FILE]
    [--namespace NAMESPACE] [--health-directory DIRECTORY] [--records-max N]
    [--log-level ${LOG_LEVELS.join("|")}]`;

const TEXT = { type: "string" } as const;
const OPTIONS = {
  listen: TEXT,
  store: TEXT,
  cert: TEXT,
  key: TEXT,
  ca: TEXT,
  "etcd-cert": TEXT,
  "etcd-key": TEXT,
  "etcd-ca": TEXT,
  "etcd-prefix": TEXT,
  "etcd-user-file": TEXT,
  "etcd-password-file": TEXT,
  namespace: TEXT,
  "health-directory": TEXT,
  "records-max": TEXT,
  "log-level": TEXT,
};
type Flag = keyof typeof OPTIONS;
type Values = Readonly<Partial<Record<Flag, string>>>;

/** Throws a {@link FlagFailure}. */
export function parseQuorumFlags(args: readonly string[]): QuorumFlags {
  let values: Values;
  try {
    ({ values } = parseArgs({ args: [...args], options: OPTIONS, strict: true, allowPositionals: false }));
  } catch (error) {
    throw new FlagFailure(messageOf(error));
  }
  return {
    ...parseListen(required(values, "listen")),
    store: parseStore(required(values, "store"), values),
    tls: { certPath: required(values, "cert"), keyPath: required(values, "key"), caPath: required(values, "ca") },
    healthDirectory: values["health-directory"],
    recordsMax: parseRecordsMax(values["records-max"]),
    logLevel: parseLogLevel(values["log-level"] ?? "info"),
  };
}

function required(values: Values, flag: Flag): string {
  const value = values[flag];
  if (value === undefined || value === "") {
    throw new FlagFailure(`--${flag} is missing`);
  }
  return value;
}

function parseListen(text: string): { readonly hosts: readonly string[]; readonly port: number } {
  const addresses = text.split(",").map((address) => {
    const parsed = parseHostPort(address);
    if (parsed === undefined) {
      throw new FlagFailure(`--listen ${address} is no HOST:PORT; write an IPv6 address as [ADDRESS]:PORT`);
    }
    return parsed;
  });
  const port = addresses[0]?.port ?? 0;
  if (addresses.some((address) => address.port !== port)) {
    throw new FlagFailure("--listen: all addresses must have the same port").withSubcode("PortsDiffer");
  }
  return { hosts: addresses.map(({ host }) => host), port };
}

const FLAGS_OF_STORES = {
  file: [],
  etcd: ["etcd-cert", "etcd-key", "etcd-ca", "etcd-prefix", "etcd-user-file", "etcd-password-file"],
  lease: ["namespace"],
} as const satisfies Record<StoreChoice["tag"], readonly Flag[]>;

function parseStore(text: string, values: Values): StoreChoice {
  const [, kind, rest = ""] = /^(?:(file|etcd):(?=.)|lease$)(.*)$/.exec(text) ?? [];
  const tag = text === "lease" ? "lease" : kind === "file" || kind === "etcd" ? kind : undefined;
  if (tag === undefined) {
    throw new FlagFailure(`--store ${text} is none of file:DIRECTORY, etcd:URL[,URL...] and lease`);
  }
  refuseForeignFlags(tag, values);
  switch (tag) {
    case "file":
      return { tag, directory: rest };
    case "etcd":
      return { tag, options: parseEtcd(rest, values) };
    case "lease":
      return { tag, namespace: parseNamespace(values.namespace) };
  }
}

function refuseForeignFlags(tag: StoreChoice["tag"], values: Values): void {
  for (const [owner, flags] of Object.entries(FLAGS_OF_STORES)) {
    const flag = owner === tag ? undefined : flags.find((candidate) => values[candidate] !== undefined);
    if (flag !== undefined) {
      throw new FlagFailure(`--${flag} has no meaning with --store ${tag}: drop it, or use --store ${owner}`);
    }
  }
}

function parseEtcd(rest: string, values: Values): EtcdOptions {
  const urls = rest.split(",").map(parseEtcdUrl);
  refuseHalves(values, "etcd-cert", "etcd-key");
  refuseHalves(values, "etcd-user-file", "etcd-password-file");
  const tls = { certPath: values["etcd-cert"], keyPath: values["etcd-key"], caPath: values["etcd-ca"] };
  const [namePath, passwordPath] = [values["etcd-user-file"], values["etcd-password-file"]];
  const user = namePath === undefined || passwordPath === undefined ? {} : { user: { namePath, passwordPath } };
  return { urls, tls, prefix: values["etcd-prefix"], ...user };
}

function refuseHalves(values: Values, one: Flag, other: Flag): void {
  if ((values[one] === undefined) !== (values[other] === undefined)) {
    throw new FlagFailure(`--${one} and --${other} belong together: give both or neither`);
  }
}

function parseNamespace(name: string | undefined): string | undefined {
  if (name !== undefined && !/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(name)) {
    throw new FlagFailure(`--namespace ${name} is no name of a namespace`);
  }
  return name;
}

function parseEtcdUrl(text: string): string {
  const url = URL.parse(text);
  if (url === null || !["http:", "https:"].includes(url.protocol) || url.pathname !== "/") {
    throw new FlagFailure(`--store: ${text} is no etcd address like https://10.0.0.1:2379`);
  }
  return url.origin;
}

function parseRecordsMax(text: string | undefined): number | undefined {
  if (text !== undefined && !/^[1-9][0-9]{0,8}$/.test(text)) {
    throw new FlagFailure(`--records-max ${text} must be a whole number of at least 1`);
  }
  return text === undefined ? undefined : Number(text);
}

function parseLogLevel(text: string): LogLevel {
  const level = LOG_LEVELS.find((candidate) => candidate === text);
  if (level === undefined) {
    throw new FlagFailure(`--log-level ${text} is none of ${LOG_LEVELS.join(", ")}`);
  }
  return level;
}
