/** The operator's command line, turned into what it means or into a sentence that says what is wrong with it. */
import { parseArgs } from "node:util";
import { HARDWARE_POLICIES } from "../api/hardware-fault.ts";
import { parseProberSettings, type ProberSettings, PROBING_VARIABLE } from "../monitoring/api/prober-settings.ts";
import { type HookMode, type OperatorSettings } from "../cluster/core/guest/plan-types.ts";
import { messageOf } from "../lib/failure.ts";
import { FlagFailure } from "../lib/flag-failure.ts";
import { parseHostPort } from "../lib/host-port.ts";
import { type WebTarget } from "../platform/net/web-request.ts";
import { LOG_LEVELS, type LogLevel } from "../platform/telemetry/log.ts";
import { OTLP_FLAGS_USAGE, OTLP_OPTIONS, parseOtlpFlags } from "../monitoring/operator/otlp-flags.ts";
import { type Address } from "./operator-endpoint.ts";
import {
  parseVaultFlags,
  VAULT_OPTIONS,
  VAULT_FLAGS_USAGE,
  type VaultFlags,
} from "../recovery/operator/vault-flags.ts";

export type OperatorFlags = {
  readonly settings: OperatorSettings;
  /** Who makes the authorities of the installation. */
  readonly authority: AuthoritySource;
  /** The Service and other addresses of the quorum, where records of guests are removed; none if the records are Leases. */
  readonly quorumService: string | undefined;
  readonly quorum: readonly Address[];
  /** The watchdogs that are told of the nodes and of planned work. */
  readonly watchdogs: readonly Address[];
  readonly identity: string;
  readonly kubeconfig: string | undefined;
  readonly health: Address | undefined;
  readonly metrics: Address | undefined;
  /** Where API servers ask for the screens and serial lines of guests. */
  readonly streams: Address | undefined;
  readonly tls: { readonly certPath: string; readonly keyPath: string; readonly caPath: string } | undefined;
  readonly logLevel: LogLevel;
  readonly vault: VaultFlags | undefined;
  /** Where the probes' figures go by OTLP. */
  readonly otlp: WebTarget | undefined;
  /** Undefined where no guest is to be probed. */
  readonly probing: ProberSettings | undefined;
};

const AUTHORITIES = ["operator", "cert-manager"] as const;
export type AuthoritySource = (typeof AUTHORITIES)[number];
const YES_OR_NO = ["true", "false"] as const;
const HOOK_MODES: readonly HookMode[] = ["Sidecar", "NetworkBinding", "Plugin"];

export const OPERATOR_USAGE = `usage: node src/main/operator.ts --namespace NAMESPACE --identity NAME --hook-image IMAGE
    [--guests-namespace NAMESPACE] [--hook-mode ${HOOK_MODES.join("|")}] [--ports LOW-HIGH] [--kubeconfig FILE]
    [--authority ${AUTHORITIES.join("|")}] [--renew-launchers ${YES_OR_NO.join("|")}] [--quorum-service NAME] [--quorum HOST:PORT]...
    [--watchdog HOST:PORT]... [--hardware-policy ${HARDWARE_POLICIES.join("|")}] [--move-replicas ${YES_OR_NO.join("|")}]
    [--max-replicas-per-node COUNT] [--allowed-sidecar-images IMAGE,...]
    ${VAULT_FLAGS_USAGE}
    ${OTLP_FLAGS_USAGE}
    [--health HOST:PORT] [--streams HOST:PORT]
    [--metrics HOST:PORT [--cert FILE --key FILE --ca FILE]] [--log-level ${LOG_LEVELS.join("|")}]`;

const TEXT = { type: "string" } as const;
const TEXTS = { type: "string", multiple: true } as const;
const OPTIONS = {
  namespace: TEXT,
  identity: TEXT,
  "hook-image": TEXT,
  "guests-namespace": TEXT,
  "move-replicas": TEXT,
  "hook-mode": TEXT,
  "allowed-sidecar-images": TEXT,
  "max-replicas-per-node": TEXT,
  ports: TEXT,
  authority: TEXT,
  "quorum-service": TEXT,
  quorum: TEXTS,
  watchdog: TEXTS,
  "renew-launchers": TEXT,
  "hardware-policy": TEXT,
  kubeconfig: TEXT,
  health: TEXT,
  metrics: TEXT,
  streams: TEXT,
  cert: TEXT,
  key: TEXT,
  ca: TEXT,
  "log-level": TEXT,
  ...VAULT_OPTIONS,
  ...OTLP_OPTIONS,
};
type TextFlag = Exclude<keyof typeof OPTIONS, "quorum" | "watchdog">;
type Values = Readonly<Partial<Record<TextFlag, string>>> &
  Readonly<Partial<Record<"quorum" | "watchdog", readonly string[]>>>;

/** Throws a {@link FlagFailure}. */
export function parseOperatorFlags(args: readonly string[], environment: NodeJS.ProcessEnv = {}): OperatorFlags {
  const values = readValues(args);
  const namespace = required(values, "namespace");
  const guestsNamespace = values["guests-namespace"] ?? `${namespace}-guests`;
  if (guestsNamespace === namespace) {
    throw new FlagFailure("--guests-namespace must be another one than --namespace, where the certificates are");
  }
  return {
    settings: {
      namespace,
      guestsNamespace,
      movesReplicas: parseChoice(values, "move-replicas", YES_OR_NO) === "true",
      hookImage: required(values, "hook-image"),
      hookMode: parseChoice(values, "hook-mode", HOOK_MODES),
      ...parseTenantLimits(values),
      ports: parsePorts(values.ports ?? "7100-8099"),
      renewsLaunchers: parseChoice(values, "renew-launchers", YES_OR_NO) === "true",
      hardwarePolicy: parseChoice(values, "hardware-policy", HARDWARE_POLICIES),
    },
    authority: parseChoice(values, "authority", AUTHORITIES),
    quorumService: values["quorum-service"],
    quorum: (values.quorum ?? []).map((text) => parseHost("quorum", text)),
    watchdogs: (values.watchdog ?? []).map((text) => parseHost("watchdog", text)),
    identity: required(values, "identity"),
    kubeconfig: values.kubeconfig,
    health: parseAddress(values, "health"),
    metrics: parseAddress(values, "metrics"),
    streams: parseAddress(values, "streams"),
    tls: parseTls(values),
    logLevel: values["log-level"] === undefined ? "info" : parseChoice(values, "log-level", LOG_LEVELS),
    vault: parseVaultFlags(values),
    otlp: parseOtlpFlags(values),
    probing: parseProbing(environment[PROBING_VARIABLE]),
  };
}

function parseProbing(text: string | undefined): ProberSettings | undefined {
  try {
    return text === undefined ? undefined : parseProberSettings(JSON.parse(text));
  } catch (error) {
    throw new FlagFailure(
      error instanceof SyntaxError ? `${PROBING_VARIABLE} is no JSON: ${error.message}` : messageOf(error),
    );
  }
}

function readValues(args: readonly string[]): Values {
  try {
    return parseArgs({ args: [...args], options: OPTIONS, strict: true, allowPositionals: false }).values;
  } catch (error) {
    throw new FlagFailure(messageOf(error));
  }
}

function required(values: Values, flag: TextFlag): string {
  const value = values[flag];
  if (value === undefined || value === "") {
    throw new FlagFailure(`--${flag} is missing`);
  }
  return value;
}

/** The first choice is the default. */
function parseChoice<Choice extends string>(values: Values, flag: TextFlag, choices: readonly Choice[]): Choice {
  const value = values[flag] ?? choices[0];
  const choice = choices.find((each) => each === value);
  if (choice === undefined) {
    throw new FlagFailure(`--${flag} ${value ?? ""} is none of ${choices.join(", ")}`);
  }
  return choice;
}

function parseTenantLimits(values: Values): Pick<OperatorSettings, "allowedSidecarImages" | "maxReplicasPerNode"> {
  const { "allowed-sidecar-images": images = "", "max-replicas-per-node": count = "100" } = values;
  if (!/^\d+$/.test(count)) {
    throw new FlagFailure(`--max-replicas-per-node ${count} must be a whole number; 0 means no limit`);
  }
  return { allowedSidecarImages: images.split(",").filter((image) => image !== ""), maxReplicasPerNode: Number(count) };
}

function parsePorts(text: string): OperatorSettings["ports"] {
  const [low = NaN, high = NaN] = text.split("-").map(Number);
  if (!(low >= 1 && high <= 65_535 && low <= high)) {
    throw new FlagFailure(`--ports ${text} is no LOW-HIGH, such as 7100-8099`);
  }
  return { low, high };
}

function parseAddress(values: Values, flag: TextFlag): Address | undefined {
  const text = values[flag];
  return text === undefined ? undefined : parseHost(flag, text);
}

function parseHost(flag: string, text: string): Address {
  const address = parseHostPort(text);
  if (address === undefined) {
    throw new FlagFailure(`--${flag} ${text} is no HOST:PORT; write an IPv6 address as [ADDRESS]:PORT`);
  }
  return address;
}

function parseTls(values: Values): OperatorFlags["tls"] {
  const { cert, key, ca } = values;
  if (cert === undefined && key === undefined && ca === undefined) {
    return undefined;
  }
  return { certPath: required(values, "cert"), keyPath: required(values, "key"), caPath: required(values, "ca") };
}
