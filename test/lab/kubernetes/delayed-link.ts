/** Delayed link: inserts the relay of slow-wire.ts between a node and the switch. Its near end replaces the node's port. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { runBatch } from "../hosts.ts";

export class DelayedLink {
  readonly #relay: ChildProcess;

  private constructor(relay: ChildProcess) {
    this.#relay = relay;
  }

  /** Inserts the relay at `port` of `bridge`. Frames in flight are lost. A real-time relay never waits for a CPU. */
  static async open(namespace: string, port: string, bridge: string, isRealTime = false): Promise<DelayedLink> {
    const { far, farBridge } = namesOf(port);
    runBatch(namespace, [
      `link set ${port} down`,
      `link set ${port} nomaster`,
      `link set ${port} name ${farPortOf(port)}`,
      `link add ${farBridge} type bridge stp_state 0 mcast_snooping 0`,
      `link set ${farBridge} up`,
      `link set ${farPortOf(port)} master ${farBridge}`,
      `link set ${farPortOf(port)} up`,
    ]);
    // CPU load must not add latency, and the relay needs little CPU itself.
    const highPriority = isRealTime ? ["chrt", "--fifo", "1"] : ["chrt", "--other", "0", "nice", "--adjustment=-20"];
    const command = [process.execPath, join(import.meta.dirname, "slow-wire.ts"), port, far];
    const relay = spawn("ip", ["netns", "exec", namespace, ...highPriority, ...command], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    await once(relay, "message");
    runBatch(namespace, [
      `link set ${far} master ${farBridge}`,
      `link set ${far} up`,
      `link set ${port} master ${bridge}`,
      `link set ${port} up`,
    ]);
    return new DelayedLink(relay);
  }

  /** Sets the one-way delay, from which each frame deviates by up to `jitterMs`. */
  setDelay(ms: number, jitterMs = 0): void {
    this.#relay.send([ms, jitterMs]);
  }

  close(): void {
    this.#relay.disconnect();
  }
}

/** Name of the node's veth once the relay has taken its port name. */
export const farPortOf = (port: string): string => `${port}-f`;

const namesOf = (port: string): { readonly far: string; readonly farBridge: string } => ({
  far: `${port}-t`,
  farBridge: farBridgeOf(port),
});

/** The bridge between the relay and the node. */
export const farBridgeOf = (port: string): string => `${port}-y`;
