/**
 * Diagnostics for the console: doctor, the watchdog and support bundles. They run on the server, with the user's
 * credentials, because doctor reads Secrets to check certificate expiry. The only Secret that reaches a browser is one
 * that the user requests for another site.
 */
import { readFileSync } from "node:fs";
import { BUNDLE_LINES_MAX, type CallRequest } from "../api/console-protocol.ts";
import { parseProtectedVm } from "../../api/protected-vm.ts";
import { EXPORTED_SECRET_NAME } from "../../api/site-credentials.ts";
import type { SupportBundle } from "../api/support-bundle.ts";
import { runDoctorChecks, runDraftChecks } from "../doctor/run-checks.ts";
import { type DoctorContext, listVms } from "../doctor/doctor-context.ts";
import { readClusterFacts } from "../doctor/read-facts.ts";
import { findCredentials, requestSiteCredentials } from "../doctor/site-secret.ts";
import { collectBundle } from "../doctor/support-bundle.ts";
import { execWatchdogCommand } from "../doctor/watchdog-pod.ts";
import { readReplacementOffer, runReplacementStep } from "./replacement-steps.ts";
import type { CallOptions, Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { tryLookup } from "../../platform/kube/cluster-reader.ts";
import { encodeOutput } from "../../platform/kube/object-text.ts";
import { refuse } from "./authenticator.ts";

const { version: ownVersion } = JSON.parse(readFileSync(new URL("../../../package.json", import.meta.url), "utf8")) as {
  readonly version: string;
};

type DiagnosticsRequest = Exclude<CallRequest, { kind: string } | { verb: "incidents" | "vault" }>;

/** Lower than the CLI's limit, because the server holds several copies of a bundle while creating it. */
const LOGS_BYTES_MAX = 32 * 1024 * 1024;
const BUNDLE_MS_MAX = 300_000;
let isBundling = false;

export async function runDiagnostics(
  cluster: Cluster,
  request: DiagnosticsRequest,
  { fieldManager, ...call }: CallOptions & { readonly signal: AbortSignal; readonly fieldManager: string },
): Promise<object> {
  const context = { cluster, call, systemNamespace: request.systemNamespace, ownVersion };
  switch (request.verb) {
    case "examine":
      return { groups: await listFindings(context, request) };
    case "bundle":
      return createBundle(context, request);
    case "credentials": {
      await requestSiteCredentials(context, request.site, fieldManager);
      const secret = await findCredentials(context, request.site, request.secretName ?? EXPORTED_SECRET_NAME);
      return secret === undefined ? {} : { manifest: `${encodeOutput(secret, "yaml")}\n` };
    }
    case "replace-server": {
      const replacement = { ...context, fieldManager };
      const { name, to, reason, restoresLabels, basis, by = "" } = request;
      return basis === undefined
        ? readReplacementOffer(replacement, { name, to, reason, restoresLabels })
        : runReplacementStep(replacement, { name, to }, basis, by);
    }
    case "acknowledge": {
      const args = ["ack", request.incident, `--for=${request.seconds}s`, "--by=twinrun-console"];
      return { says: await execWatchdogCommand(context, args) };
    }
    case "notify":
      return { says: await execWatchdogCommand(context, ["notify", "test"]) };
  }
}

async function listFindings(
  context: DoctorContext,
  request: Extract<DiagnosticsRequest, { verb: "examine" }>,
): ReturnType<typeof runDoctorChecks> {
  const { draft } = request;
  // An unreachable cluster fails the request instead of becoming a finding.
  await context.cluster.readServerVersion(context.call).catch((error: unknown) => {
    if (!hasKubeCode(error, "Forbidden")) {
      throw error;
    }
  });
  if (draft !== undefined) {
    const { apiVersion, kind, metadata, spec } = parseProtectedVm(draft, "the ProtectedVM");
    const facts = await readClusterFacts(context, { readsSecrets: false });
    return runDraftChecks(context, facts, { apiVersion, kind, metadata, spec });
  }
  const vms = await tryLookup(listVms(context, request));
  return runDoctorChecks(context, await readClusterFacts(context, { readsSecrets: true }), vms);
}

async function createBundle(
  context: DoctorContext & { readonly call: { readonly signal: AbortSignal } },
  request: Extract<DiagnosticsRequest, { verb: "bundle" }>,
): Promise<SupportBundle> {
  const vms = await listVms(context, request);
  if (request.name !== undefined && vms.length === 0) {
    throw refuse(404, "NotFound", `there is no ProtectedVM ${request.name}`);
  }
  if (isBundling) {
    throw refuse(429, "Busy", "the console creates one support bundle at a time; try again in a minute");
  }
  isBundling = true;
  try {
    const signal = AbortSignal.any([context.call.signal, AbortSignal.timeout(BUNDLE_MS_MAX)]);
    const call = { ...context.call, signal };
    const sinceMs = request.sinceSeconds === undefined ? undefined : 1_000 * request.sinceSeconds;
    const { tailLines = BUNDLE_LINES_MAX } = request;
    return await collectBundle({ ...context, call }, { tailLines, logsBytesMax: LOGS_BYTES_MAX, vms, sinceMs });
  } finally {
    isBundling = false;
  }
}
