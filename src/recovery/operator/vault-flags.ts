/** The operator's flags about the vault of its site. */
import { FlagFailure } from "../../lib/flag-failure.ts";
import { parseHostPort } from "../../lib/host-port.ts";
import { VAULT_PORT } from "../core/wire/vault-wire.ts";

export type VaultFlags = {
  /** The Service of the installation's own vault. */
  readonly service: string;
  readonly port: number;
  /** The address of a vault elsewhere, which is used instead of the Service. */
  readonly endpoint: { readonly host: string; readonly port: number } | undefined;
  /** The name of the Secret with the certificate that is shown to the vault. */
  readonly tlsSecret: string;
  /** The image of the pods that fill volumes. */
  readonly image: string;
  readonly pullSecrets: readonly string[];
  /** A namespace needs no consent for the VMs of namespaces with its name. */
  readonly allowsSameNamespace: boolean;
};

const OWN_SECRET = "twinrun-operator-tls";

const TEXT = { type: "string" } as const;
export const VAULT_OPTIONS = {
  "vault-service": TEXT,
  vault: TEXT,
  "vault-secret": TEXT,
  "recovery-consent": TEXT,
  image: TEXT,
  "pull-secrets": TEXT,
};
export const VAULT_FLAGS_USAGE = `[--image IMAGE (--vault-service NAME | --vault HOST:PORT) [--vault-secret NAME]
    [--pull-secrets NAME,...] [--recovery-consent always|other-namespaces]]`;

type VaultValues = Readonly<Partial<Record<keyof typeof VAULT_OPTIONS, string>>>;

/** Undefined where there is no vault. Throws a {@link FlagFailure}. */
export function parseVaultFlags(values: VaultValues): VaultFlags | undefined {
  const { "vault-service": service = "", vault, image = "", "vault-secret": tlsSecret = OWN_SECRET } = values;
  if (service === "" && vault === undefined) {
    return undefined;
  }
  if (image === "") {
    throw new FlagFailure("--image is missing: the image of the pods that read from the vault");
  }
  const endpoint = vault === undefined ? undefined : parseEndpoint(vault);
  return {
    service,
    port: VAULT_PORT,
    endpoint,
    tlsSecret,
    image,
    pullSecrets: parseNames(values["pull-secrets"]),
    allowsSameNamespace: parseConsent(values["recovery-consent"]) === "other-namespaces",
  };
}

function parseConsent(text = "always"): string {
  if (text !== "always" && text !== "other-namespaces") {
    throw new FlagFailure(`--recovery-consent must be always or other-namespaces, not ${text}`);
  }
  return text;
}

function parseEndpoint(text: string): VaultFlags["endpoint"] {
  const endpoint = parseHostPort(text);
  if (endpoint === undefined) {
    throw new FlagFailure(`--vault ${text} is no HOST:PORT; write an IPv6 address as [ADDRESS]:PORT`);
  }
  return endpoint;
}

const parseNames = (text = ""): readonly string[] => text.split(",").filter((name) => name !== "");
