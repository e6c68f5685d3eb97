/** Client for KubeVirt's console subresources of one side's VMI. It uses the operator's own permissions. */
import type { WebSocket } from "ws";
import type { StreamKind } from "../../api/guest-streams.ts";
import type { StreamSide } from "./core/stream-state.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { hasKubeCode, KubeFailure } from "../../platform/kube/kube-failure.ts";
import { kindOf } from "../../platform/kube/kube-object.ts";
import { sleep } from "../../platform/telemetry/sleep.ts";

export type SideStreamOptions = {
  /** True to preserve a VNC session that was opened without Twinrun. A serial console always goes to the latest user. */
  readonly preservesSession: boolean;
  readonly signal: AbortSignal;
};

const SUBRESOURCES = { screen: "vnc", serial: "console" } as const;
const PROTOCOL = "plain.kubevirt.io";
/**
 * After a node's loss the API server sends some requests to that node's virt-api for up to a minute, so the first attempts are short.
 * The last is for a KubeVirt that is only slow. Together they fit into the console's longest attempt.
 */
const TIMEOUTS_MS = [1_500, 1_500, 1_500, 10_000];
/** KubeVirt counts a VNC console as in use for a moment after it was closed. */
const IN_USE_ATTEMPTS = 5;
const IN_USE_RETRY_MS = 400;
const instances = { ...kindOf("kubevirt.io/v1", "VirtualMachineInstance"), apiVersion: "subresources.kubevirt.io/v1" };

/** Resolves with an open WebSocket that is paused; rejects with a {@link KubeFailure}. */
export async function openSideStream(
  cluster: Pick<Cluster, "openStream">,
  kind: StreamKind,
  { vmi }: Pick<StreamSide, "vmi">,
  { preservesSession, signal }: SideStreamOptions,
): Promise<WebSocket> {
  const query: Readonly<Record<string, string>> =
    kind === "screen" ? { preserveSession: String(preservesSession) } : {};
  const request = { query, protocol: PROTOCOL };
  const timeouts: unknown[] = [];
  const refusals: unknown[] = [];
  while (timeouts.length < TIMEOUTS_MS.length && refusals.length < IN_USE_ATTEMPTS) {
    try {
      const options = { signal, timeoutMs: TIMEOUTS_MS[timeouts.length] };
      return await cluster.openStream({ kind: instances, ...vmi }, SUBRESOURCES[kind], request, options);
    } catch (error) {
      if (isVncInUse(error)) {
        refusals.push(error);
        await sleep(IN_USE_RETRY_MS, signal);
      } else if (hasKubeCode(error, "TimedOut")) {
        timeouts.push(error);
      } else {
        throw error;
      }
    }
  }
  // After a timeout it may be the abandoned attempt that holds the VNC console, and not another user.
  throw timeouts.at(-1) ?? refusals.at(-1);
}

/** KubeVirt has no error code for this, only virt-handler's message. */
export const isVncInUse = (error: unknown): boolean =>
  error instanceof KubeFailure && /active vnc connection/i.test(error.message);
