/** Client for an agent's Unix socket API. */
import { request } from "node:http";
import { join } from "node:path";
import type { GuestStatus } from "../../src/agent/guest-status.ts";
import type { SwitchoverResponse } from "../../src/agent/guest-runner.ts";
import type { PeerLinkStatus } from "../../src/agent/node-heartbeat.ts";
import { type NodeStats, parseNodeStats } from "../../src/monitoring/api/node-stats.ts";

export type AgentStatus = {
  readonly node: string;
  readonly assignmentProblem: string | null;
  readonly guests: readonly GuestStatus[];
  readonly leaving: readonly string[];
  readonly links: readonly PeerLinkStatus[];
};

type AgentResponse = { readonly status: number; readonly body: string };

/** Returns undefined if the agent is absent or unresponsive. */
export async function readAgentStatus(runDirectory: string): Promise<AgentStatus | undefined> {
  const response = await sendRequest(runDirectory, "GET", "/status");
  return response?.status === 200 ? (JSON.parse(response.body) as AgentStatus) : undefined;
}

export async function readAgentMetrics(runDirectory: string): Promise<string | undefined> {
  return (await sendRequest(runDirectory, "GET", "/metrics"))?.body;
}

/** Returns undefined if the agent is absent or unresponsive. */
export async function readAgentStats(runDirectory: string, guests: readonly string[]): Promise<NodeStats | undefined> {
  const response = await sendRequest(runDirectory, "GET", `/figures?guests=${guests.join(",")}`);
  return response?.status === 200 ? parseNodeStats(JSON.parse(response.body), "the agent's metrics") : undefined;
}

export async function requestSwitchover(runDirectory: string, guest: string): Promise<SwitchoverResponse> {
  const response = await sendRequest(runDirectory, "POST", `/guests/${guest}/switchover`);
  return { accepted: response?.status === 202, message: response?.body ?? "no agent" };
}

/** Starts a guest that has shut itself down. */
export async function requestStart(
  runDirectory: string,
  guest: string,
  route: "start" | "start-here" = "start",
): Promise<SwitchoverResponse> {
  const response = await sendRequest(runDirectory, "POST", `/guests/${guest}/${route}`);
  return { accepted: response?.status === 202, message: response?.body ?? "no agent" };
}

export async function requestOverride(
  runDirectory: string,
  guest: string,
  reason: string,
): Promise<SwitchoverResponse> {
  const response = await sendRequest(
    runDirectory,
    "POST",
    `/guests/${guest}/force-owner?reason=${encodeURIComponent(reason)}`,
  );
  return { accepted: response?.status === 202, message: response?.body ?? "no agent" };
}

/** Lets the primary overwrite a replica that an override has retired. */
export async function requestVolumeRelease(runDirectory: string, guest: string): Promise<SwitchoverResponse> {
  const response = await sendRequest(runDirectory, "POST", `/guests/${guest}/release-volumes`);
  return { accepted: response?.status === 202, message: response?.body ?? "no agent" };
}

function sendRequest(runDirectory: string, method: string, path: string): Promise<AgentResponse | undefined> {
  return new Promise((resolve) => {
    const outgoing = request(
      // A pooled connection may have been closed by the agent while the test blocked the event loop.
      { socketPath: join(runDirectory, "agent.sock"), method, path, timeout: 3000, agent: false },
      (response) => {
        let body = "";
        response.setEncoding("utf8").on("data", (text: string) => (body += text));
        response.on("end", () => {
          resolve({ status: response.statusCode ?? 0, body });
        });
        response.on("error", () => {
          resolve(undefined);
        });
      },
    );
    outgoing.on("timeout", () => outgoing.destroy());
    outgoing.on("error", () => {
      resolve(undefined);
    });
    outgoing.end();
  });
}
