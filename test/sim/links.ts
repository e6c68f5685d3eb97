/**
 * Links of a simulated engine, over the fake network of network.ts. Heartbeats, host probes and reconnect backoff are
 * production code.
 */
import { present } from "../../src/lib/assert.ts";
import { type HeartbeatLimits, Heartbeats } from "../../src/replication/engine/session/heartbeats.ts";
import { HostProber, type HostProberOptions } from "../../src/replication/engine/session/host-prober.ts";
import { DIAL_TIMING, planPauseMs } from "../../src/replication/engine/session/peer-links.ts";
import type { Message } from "../../src/replication/core/messages.ts";
import type { LinkLossCause } from "../../src/replication/core/side-state.ts";
import { connect, type Data, type Endpoint, type Frame, type LinkName, LINKS, type NodeName } from "./network.ts";
import type { SimProcess } from "./process.ts";
import type { World } from "./world.ts";

export type SimLinksOptions = {
  readonly world: World;
  readonly node: NodeName;
  readonly process: SimProcess;
  readonly probes: Pick<HostProberOptions, "agentId" | "role" | "readStore">;
  readonly onUp: (link: string) => void;
  readonly onDown: (link: string, by: LinkLossCause) => void;
  readonly onEchoed: (sinceMs: number, leaseMs: number) => void;
  readonly onMessage: (link: string, message: Message) => void;
  readonly onData: (link: string, data: Data) => void;
};

export class SimLinks {
  readonly prober: HostProber;
  readonly #options: SimLinksOptions;
  readonly #heartbeats: Heartbeats;
  readonly #endpoints = new Map<LinkName, Endpoint>();
  #openAs: "dial" | "listen" | undefined;
  /** Incremented whenever the links are reopened, which invalidates earlier dial attempts. */
  #round = 0;

  constructor(options: SimLinksOptions) {
    this.#options = options;
    this.prober = new HostProber({
      ...options.probes,
      time: options.process.time,
      readProgress: (link) => this.find(link)?.readProgress(),
      confirm: (link, onResponse) => present(this.find(link), "a link that is up").confirm(onResponse),
      onUnreachable: (link) => this.find(link)?.abandon("unreachable"),
    });
    this.#heartbeats = new Heartbeats({
      prober: this.prober,
      time: options.process.time,
      send: (link, heartbeat) => {
        this.send(link, heartbeat);
      },
      onSilent: (link) => {
        this.find(link)?.abandon("silent");
      },
      onEchoed: options.onEchoed,
      onPeerAlive: () => undefined,
    });
  }

  get isListening(): boolean {
    return this.#openAs === "listen";
  }

  get grantedMs(): number {
    return this.#heartbeats.grantedMs;
  }

  get sinceLastSeenMs(): number {
    return this.#heartbeats.peerSilentMs;
  }

  setLimits(limits: HeartbeatLimits): void {
    this.#heartbeats.setLimits(limits);
  }

  find(link: string): Endpoint | undefined {
    return this.#endpoints.get(link as LinkName);
  }

  send(link: string, message: Message): void {
    const isUrgent = message.tag === "heartbeat" || message.tag === "ack" || message.tag === "guestDied";
    this.find(link)?.send({ tag: "message", message }, isUrgent);
  }

  closeLink(link: string): void {
    this.find(link)?.close(0.1 + 3 * this.#options.world.random.fraction());
  }

  open(as: "dial" | "listen"): void {
    if (this.#openAs === as) {
      return;
    }
    this.#closeAll();
    this.#openAs = as;
    if (as === "dial") {
      LINKS.forEach((link) => {
        this.#dial(link, this.#round, DIAL_TIMING.firstPauseMs);
      });
    }
  }

  close(): void {
    this.#heartbeats.close();
    this.#closeAll();
  }

  #closeAll(): void {
    this.#openAs = undefined;
    this.#round += 1;
    for (const link of this.#endpoints.keys()) {
      this.closeLink(link);
    }
  }

  /** The process is dead: the kernel closes its connections, unless the host has lost power. */
  terminate(hasPower: boolean): void {
    for (const endpoint of this.#endpoints.values()) {
      if (hasPower) {
        endpoint.destroy();
      } else {
        endpoint.losePower();
      }
    }
  }

  #dial(link: LinkName, round: number, backoffMs: number): void {
    const { world, node, process } = this.#options;
    if (process.isDead || round !== this.#round) {
      return;
    }
    connect(world, node, link, (endpoint) => {
      process.enter(() => {
        if (round !== this.#round) {
          endpoint?.destroy();
        } else if (endpoint === undefined) {
          this.#redial(link, round, planPauseMs(backoffMs, 0, DIAL_TIMING));
        } else {
          const sinceMs = world.clock.nowMs;
          this.accept(link, endpoint, () => {
            this.#redial(link, round, planPauseMs(backoffMs, world.clock.nowMs - sinceMs, DIAL_TIMING));
          });
        }
      });
    });
  }

  #redial(link: LinkName, round: number, backoffMs: number): void {
    this.#options.process.time.after(backoffMs, () => {
      this.#dial(link, round, backoffMs);
    });
  }

  accept(link: LinkName, endpoint: Endpoint, onClosed: () => void = () => undefined): void {
    const { process, onUp } = this.#options;
    const before = this.#endpoints.get(link);
    if (before !== undefined) {
      this.#remove(link, before, "closed");
      before.destroy();
    }
    this.#endpoints.set(link, endpoint);
    this.#heartbeats.add(link);
    onUp(link);
    endpoint.attach(
      (frame) => {
        process.enter(() => {
          this.#receive(link, endpoint, frame);
        });
      },
      (by) => {
        process.enter(() => {
          this.#remove(link, endpoint, by);
          onClosed();
        });
      },
    );
  }

  #receive(link: LinkName, endpoint: Endpoint, frame: Frame): void {
    if (this.#endpoints.get(link) !== endpoint) {
      return;
    }
    if (frame.tag === "message" && frame.message.tag === "heartbeat") {
      this.#heartbeats.receive(link, frame.message);
      return;
    }
    this.#heartbeats.recordReceived(link);
    if (frame.tag === "message") {
      this.#options.onMessage(link, frame.message);
    } else {
      this.#options.onData(link, frame.data);
    }
  }

  #remove(link: LinkName, endpoint: Endpoint, by: LinkLossCause): void {
    if (this.#endpoints.get(link) === endpoint) {
      this.#endpoints.delete(link);
      this.#heartbeats.remove(link);
      this.#options.onDown(link, by);
    }
  }
}
