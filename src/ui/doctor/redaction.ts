/**
 * Redaction of objects and logs for a support bundle.
 *
 * It errs on the side of removal: missing data can be requested, but sent data cannot be recalled. It may still miss a
 * secret, as the help of `support-bundle` warns.
 */
import { PROBE_KINDS } from "../../api/monitoring.ts";
import { isJson, type Json } from "../../lib/json-merge.ts";
import { isSecretName } from "../../lib/secret-names.ts";

export const REDACTED = "[redacted]";

/** Fields that are secret as strings. As objects they only refer to a secret. */
const SECRET_TEXTS = new Set([
  "userdata",
  "userdatabase64",
  "networkdata",
  "networkdatabase64",
  "password",
  "passwd",
  "token",
  "bearertoken",
  "authorization",
  "secret",
  "privatekey",
  "cookie",
  "apikey",
  "clientsecret",
]);
/** Fields whose entire content is secret. */
const SECRET_FIELDS = /^(stringData|binaryData|accessCredentials|chpasswd|httpHeaders|(.*[.])?extraHeaders)$/i;
/** Annotations that contain the whole object once more, unredacted. */
const COPIES_OF_OBJECTS = [
  "kubectl.kubernetes.io/last-applied-configuration",
  "twinrun.dev/original",
  // Nothing writes this one any more, but a VirtualMachine may still have it.
  "twinrun.dev/change",
];
/** Request and response fields of a probe, which may contain passwords or customer data. */
const PROBE_TEXTS = ["query", "path", "send", "expect"];

/** Redacts an object; a Secret is redacted entirely. */
export function redactObject(object: Json): Json {
  if (object["kind"] === "Secret" || object["kind"] === "SecretList") {
    return { kind: object["kind"], redacted: REDACTED };
  }
  return redact(object) as Json;
}

function redact(value: unknown): unknown {
  if (typeof value === "string") {
    return redactText(value);
  }
  if (Array.isArray(value)) {
    return value.map(redact);
  }
  return typeof value === "object" && value !== null ? redactFields(value as Json) : value;
}

function redactFields(fields: Json): Json {
  const entries = Object.entries(fields).filter(([name]) => name !== "managedFields");
  const isExchange = (name: string): boolean => "port" in fields && PROBE_KINDS.some((kind) => kind === name);
  return Object.fromEntries(
    entries.map(([name, value]) => [name, redactField(name, isExchange(name) ? redactExchange(value) : value)]),
  );
}

/** `exchange` is the part of a probe that is named after its protocol. */
function redactExchange(exchange: unknown): unknown {
  if (!isJson(exchange)) {
    return exchange;
  }
  const entries = Object.entries(exchange);
  return Object.fromEntries(entries.map(([name, value]) => [name, PROBE_TEXTS.includes(name) ? REDACTED : value]));
}

function redactField(name: string, value: unknown): unknown {
  const isSecret = COPIES_OF_OBJECTS.includes(name) || SECRET_FIELDS.test(name);
  if (isSecret || (SECRET_TEXTS.has(name.toLowerCase()) && typeof value === "string")) {
    return REDACTED;
  }
  if (name === "env" && Array.isArray(value)) {
    return value.map(redactVariable);
  }
  if (name === "annotations" && typeof value === "object" && value !== null) {
    const entries = Object.entries(value).map(([key, text]) => [
      key,
      isSecretName(key) ? REDACTED : redactField(key, text),
    ]);
    return Object.fromEntries(entries);
  }
  return redact(value);
}

/** `valueFrom` names where the value is and is no secret. */
function redactVariable(variable: unknown): unknown {
  if (typeof variable !== "object" || variable === null || !("value" in variable)) {
    return redact(variable);
  }
  return { ...(redact(variable) as Json), value: REDACTED };
}

type TextRule = { readonly pattern: RegExp; readonly with: string };

/** `db_password=...`, `"token": "..."`: a name with such a suffix, and its value. */
const SECRET_NAME = String.raw`[\w.-]*(?:password|passwd|secret|token|api[-_]?key|private[-_]?key)`;
const SECRET_VALUE = String.raw`"[^"\n]*"|'[^'\n]*'|[^\s,;}"'[\]]+`;

const TEXT_RULES: readonly TextRule[] = [
  // A private key, complete or cut off.
  {
    pattern: /-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]*?(-----END [A-Z ]*PRIVATE KEY-----|$)/g,
    with: REDACTED,
  },
  // The three parts of a JSON web token.
  { pattern: /\beyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*/g, with: REDACTED },
  {
    pattern: /\b(authorization["']?\s*[:=]\s*["']?(?:bearer|basic)\s+|bearer\s+)[\w.~+/=-]{8,}/gi,
    with: `$1${REDACTED}`,
  },
  // The query of a URL may be a signature. Go writes & as \u0026 in JSON.
  { pattern: /(:\/\/[^\s"?]{1,2048}\?)(?:[^\s"\\]|\\u0026)+/g, with: `$1${REDACTED}` },
  // Headers in an object that is quoted as JSON.
  { pattern: /("(?:extra|http)Headers"\s*:\s*)\[(?:"(?:[^"\\]|\\.)*"|[^"\]])*\]/g, with: `$1"${REDACTED}"` },
  // https://user:password@host
  { pattern: /\b([a-z][a-z0-9+.-]*:\/\/[^\s/:@"']*):[^\s/@"']+@/gi, with: `$1:${REDACTED}@` },
  {
    pattern: new RegExp(String.raw`\b(${SECRET_NAME}["']?\s*[:=]\s*)(${SECRET_VALUE})`, "gi"),
    with: `$1${REDACTED}`,
  },
];

/** Lines of a log, or any text. */
export function redactText(text: string): string {
  return TEXT_RULES.reduce((rest, { pattern, with: replacement }) => rest.replace(pattern, replacement), text);
}
