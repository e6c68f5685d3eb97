/** Client for the guest's command service (images/busybox/serve-acts.sh). */
import { randomInt } from "node:crypto";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { guestPorts } from "./guests.ts";
import type { PlacedGuest } from "./placement.ts";

/** A lab that can run commands on its client host. */
type ClientHost = { execute(host: "c", command: readonly string[]): Promise<string> };
type Addressed = Pick<PlacedGuest, "address">;

/** Longer than the guest agent is unavailable after a disconnect. */
const SYNC_EVERY_MS = 2_000;
const DIAL_SECONDS = 120;

/** A bash command that connects descriptor 3 to a service of the guest, which briefly stops listening between connections. */
export const formatDial = (address: string, port: number): string =>
  `for _ in {1..50}; do exec 3<>/dev/tcp/${address}/${port} && break; sleep 0.2; done`;

/** Sends a command and returns the response. Retries, because the service briefly stops listening between connections. */
export async function queryGuest(lab: ClientHost, guest: Addressed, line: string, timeoutMs: number): Promise<string> {
  const deadlineMs = Date.now() + timeoutMs;
  for (;;) {
    const response = await exchange(lab, guest, line, Math.ceil(timeoutMs / 1000));
    if (response !== "" || Date.now() > deadlineMs) {
      return response.trim();
    }
    await sleep(200);
  }
}

/** Sends a command that has no response, such as a shutdown. */
export async function sendGuestCommand(lab: ClientHost, guest: Addressed, line: string): Promise<void> {
  const script = `${formatDial(guest.address, guestPorts.acts)}; echo '${line}' >&3 || exit 1; timeout 1 cat <&3; exit 0`;
  await lab.execute("c", ["timeout", String(DIAL_SECONDS), "bash", "-c", script]);
}

/** Resumes a guest that waits midway through its boot. Retries until the guest listens. */
export async function resumeBoot(lab: ClientHost, { address }: Addressed, timeoutMs: number): Promise<void> {
  const connectLoop = `until true <>/dev/tcp/${address}/${guestPorts.boot}; do sleep 0.2; done 2>/dev/null`;
  await lab.execute("c", ["timeout", String(Math.ceil(timeoutMs / 1000)), "bash", "-c", connectLoop]);
}

async function exchange(
  lab: ClientHost,
  { address }: Addressed,
  line: string,
  timeoutSeconds: number,
): Promise<string> {
  const script = `echo '${line}' >&3; timeout ${timeoutSeconds} cat <&3`;
  const dial = `exec 3<>/dev/tcp/${address}/${guestPorts.acts} || exit 0; ${script}; exit 0`;
  return lab.execute("c", ["timeout", String(DIAL_SECONDS + timeoutSeconds), "bash", "-c", `{ ${dial}; } 2>/dev/null`]);
}

/**
 * Sends one command to the guest agent, as libvirt does, and returns the response. guest-sync goes first to discard
 * stale responses, which can arrive after a takeover. It is repeated until acknowledged, because the guest drops input
 * while the agent closes the device after the previous disconnect.
 */
export async function queryGuestAgent(channel: string, command: string, timeoutMs: number): Promise<unknown> {
  const socket = connect(channel);
  const lines = createInterface({ input: socket });
  const id = randomInt(1_000_000_000);
  // readline does not end when its socket fails or is destroyed.
  const end = (): void => {
    lines.close();
  };
  socket.on("error", end);
  const sendSync = (): void => {
    socket.write(`{"execute":"guest-sync","arguments":{"id":${id}}}\n`);
  };
  const timeout = setTimeout(end, timeoutMs);
  const syncTimer = setInterval(sendSync, SYNC_EVERY_MS);
  const syncReply = `{"return": ${id}}`;
  try {
    sendSync();
    let isSynced = false;
    for await (const line of lines) {
      if (isSynced && line !== syncReply) {
        return JSON.parse(line);
      }
      if (!isSynced && line === syncReply) {
        isSynced = true;
        clearInterval(syncTimer);
        socket.write(`{"execute":"${command}"}\n`);
      }
    }
    throw new Error(`the guest agent did not respond to ${command}`);
  } finally {
    clearTimeout(timeout);
    clearInterval(syncTimer);
    socket.destroy();
  }
}
