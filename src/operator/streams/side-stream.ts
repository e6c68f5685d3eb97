/** The stream of one side, from KubeVirt: with the operator's own right to it, and no other right to an instance's console. */
import { type WebSocket } from "ws";
import { type StreamKind } from "../../api/guest-streams.ts";
import { type StreamSide } from "./core/stream-course.ts";
import { type Cluster } from "../../platform/kube/cluster.ts";
import { KubeFailure } from "../../platform/kube/kube-failure.ts";
import { kindOf } from "../../platform/kube/kube-object.ts";

export type SideStreamOptions = {
  /** Whether a user who opened the screen without Twinrun keeps it. A serial line always goes to the latest user. */
  readonly preservesSession: boolean;
  readonly signal?: AbortSignal | undefined;
};

const SUBRESOURCES = { screen: "vnc", serial: "console" } as const;
const PROTOCOL = "plain.kubevirt.io";
const TIMEOUT_MS = 10_000;
const instances = { ...kindOf("kubevirt.io/v1", "VirtualMachineInstance"), apiVersion: "subresources.kubevirt.io/v1" };

/** Resolves with an open WebSocket that is paused; rejects with a {@link KubeFailure}. */
export function openSideStream(
  cluster: Pick<Cluster, "openStream">,
  kind: StreamKind,
  { vmi }: Pick<StreamSide, "vmi">,
  { preservesSession, signal }: SideStreamOptions,
): Promise<WebSocket> {
  const query: Readonly<Record<string, string>> =
    kind === "screen" ? { preserveSession: String(preservesSession) } : {};
  const wish = { query, protocol: PROTOCOL };
  return cluster.openStream({ kind: instances, ...vmi }, SUBRESOURCES[kind], wish, { signal, timeoutMs: TIMEOUT_MS });
}

/** KubeVirt has no code for it, only these words of virt-handler. */
export const isScreenInUse = (error: unknown): boolean =>
  error instanceof KubeFailure && /active vnc connection/i.test(error.message);
