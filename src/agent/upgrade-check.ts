/**
 * Upgrade check of a standalone host. It only reads, so it runs while the previous agent still serves the VMs. On Kubernetes
 * the chart's guard does this.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { Failure } from "../lib/failure.ts";
import { hasOutdatedShim } from "../platform/memory/outdated-shim.ts";
import type { AgentConfig } from "./api/agent-config.ts";
import { listUpgradeBlockers } from "./core/upgrade-blockers.ts";
import type { GuestStatus } from "./guest-status.ts";
import { listRunningQemus } from "./launch/local-launcher.ts";

class UpgradeFailure extends Failure<{ readonly code: "UpgradeBlocked" }> {}

const STATUS_TIMEOUT_MS = 10_000;

/**
 * Rejects with a message that names each VM that this agent cannot take over, and the remedy. A start is refused only while another
 * agent serves the VMs. Otherwise a refusal would leave them all without engines, and their output buffered.
 */
export async function checkRunningGuests(
  { runDirectory, allowUserNetworking }: AgentConfig,
  purpose: "check" | "start",
): Promise<void> {
  const statuses = await readStatuses(runDirectory);
  if (statuses === undefined && purpose === "start") {
    return;
  }
  const blockers = listRunningQemus(runDirectory).flatMap(({ guest, pid, args }) => {
    const report = statuses?.find((status) => status.guest === guest)?.report ?? undefined;
    return listUpgradeBlockers({ guest, args, hasOutdatedShim: isKnownOutdated(pid), report }, allowUserNetworking);
  });
  if (blockers.length > 0) {
    const message = `cannot take over the VMs of this host, and has changed nothing:\n  ${blockers.join("\n  ")}`;
    throw new UpgradeFailure({ code: "UpgradeBlocked" }, message);
  }
}

/** A QEMU that cannot be inspected must not keep the other VMs from getting engines. Its own engine reports the error. */
function isKnownOutdated(pid: number): boolean {
  try {
    return hasOutdatedShim(pid);
  } catch {
    return false;
  }
}

/** Undefined if no agent responds. */
async function readStatuses(runDirectory: string): Promise<readonly GuestStatus[] | undefined> {
  const socketPath = join(runDirectory, "agent.sock");
  try {
    const request = get({ socketPath, path: "/status", signal: AbortSignal.timeout(STATUS_TIMEOUT_MS) });
    const [response] = (await once(request, "response")) as [IncomingMessage];
    request.on("error", () => undefined); // The response fails too.
    return ((await json(response)) as { readonly guests: readonly GuestStatus[] }).guests;
  } catch {
    return undefined;
  }
}
