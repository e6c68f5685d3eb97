/** Sends control requests to the chart's vault, through a relay in its pod. The API server authorizes each one. */
import type { Readable } from "node:stream";
import { json } from "node:stream/consumers";
import { CliFailure } from "../../lib/cli-failure.ts";
import { messageOf } from "../../lib/failure.ts";
import { known, type Known } from "../../lib/known.ts";
import { hasKubeCode } from "../../platform/kube/kube-failure.ts";
import { findVaultAccess } from "../../recovery/api/vault-access.ts";
import type { VaultStatusFacts } from "./core/vault-checks.ts";
import type { DoctorContext } from "./doctor-context.ts";

type VaultContext = Pick<DoctorContext, "cluster" | "call" | "systemNamespace">;

type StatusLine =
  { readonly tag: "done"; readonly result: VaultStatusFacts } | { readonly tag: "failed"; readonly message: string };

const POD = { pod: "twinrun-vault-0", container: "vault" };
/** The admission policy twinrun-vault-commands admits only this program. */
const RELAY = ["node", "src/main/vault-relay.ts", "/run/twinrun"];
const STATUS_TIMEOUT_MS = 30_000;

/** The vault records `user` with each change. */
export function connectToChartVault(
  context: VaultContext,
  user: string,
): (request: { readonly tag: string }) => Promise<Readable> {
  const { cluster, call, systemNamespace: namespace } = context;
  return async (request) => {
    const isRead = findVaultAccess(request.tag) === "read";
    const command = [...RELAY, isRead ? "read" : "write", user, JSON.stringify(request)];
    const stream = await cluster.openPodStream({ ...POD, namespace, command }, call).catch((error: unknown) => {
      throw explainRefusal(error, namespace, isRead ? "twinrun-vault-viewer" : "twinrun-vault-admin");
    });
    return stream.readOutput();
  };
}

/** Does not use the vault's own client, whose types would make the console depend on the vault's server. */
export async function readChartVaultStatus(context: VaultContext): Promise<Known<VaultStatusFacts>> {
  const { call } = context;
  const signal = AbortSignal.any([AbortSignal.timeout(STATUS_TIMEOUT_MS), ...(call.signal ? [call.signal] : [])]);
  try {
    const vault = connectToChartVault({ ...context, call: { ...call, signal } }, "doctor");
    const line = (await json(await vault({ tag: "status" }))) as StatusLine;
    return line.tag === "done" ? known(line.result) : { tag: "unknown", why: line.message };
  } catch (error) {
    if (call.signal?.aborted === true) {
      throw error;
    }
    return { tag: "unknown", why: messageOf(error) };
  }
}

function explainRefusal(error: unknown, namespace: string, role: string): unknown {
  if (hasKubeCode(error, "Forbidden")) {
    const message = `access to the vault is denied: ask an administrator for the Role ${role} in namespace ${namespace}`;
    return new CliFailure("Unreachable", message, { cause: error });
  }
  if (hasKubeCode(error, "NotFound")) {
    const message =
      `there is no pod ${POD.pod} in namespace ${namespace}: install a vault with the chart's value vault.enabled, or run ` +
      "`twinrun vault` on the host of a standalone one";
    return new CliFailure("Failed", message, { cause: error });
  }
  return error;
}
