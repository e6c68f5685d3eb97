/**
 * Simulated replication network: ordered connections that stall while a direction is cut, and can break.
 *
 * Like FrameConnection, a connection has two lanes per direction, and urgent frames may overtake the rest. Packet loss
 * appears as delay, as with TCP. A dying process closes its connections; a host that loses power does not.
 * The kernel of a host that has power acknowledges each frame as late as Linux may, whatever its engine does.
 */
import type { TcpProgress } from "../../src/replication/core/host-probe.ts";
import type { Message } from "../../src/replication/core/messages.ts";
import type { LinkLossCause } from "../../src/replication/core/side-state.ts";
import type { Cell, History } from "./history.ts";
import type { ScheduledTask } from "./clock.ts";
import type { World } from "./world.ts";

/** Bulk data; `epoch` 0 is applied as it comes. */
export type Data =
  | { readonly tag: "pages"; readonly epoch: number; readonly cells: readonly (readonly [number, Cell])[] }
  | { readonly tag: "diskWrite"; readonly epoch: number; readonly block: number; readonly cell: Cell }
  | { readonly tag: "diskFlush"; readonly epoch: number }
  | {
      readonly tag: "epochEnd";
      readonly epoch: number;
      readonly device: History | undefined;
      readonly pages: number;
      readonly writes: number;
    };

export type Frame =
  { readonly tag: "message"; readonly message: Message } | { readonly tag: "data"; readonly data: Data };

export type NodeName = "a" | "b";
export type LinkName = "one" | "two";
export const LINKS: readonly LinkName[] = ["one", "two"];

const DELAYED_ACK_MS = 50;

export function peerOf(node: NodeName): NodeName {
  return node === "a" ? "b" : "a";
}

/** One direction of a link. */
export class LinkPath {
  isCut = false;
  slowMs = 0;
  /** One-way delay due to the distance between the sites. */
  readonly propagationMs: number;
  /** Chance that a frame is lost on the way and sent again by TCP. */
  loss = 0.002;

  constructor(propagationMs: number) {
    this.propagationMs = propagationMs;
  }
}

/**
 * An engine's end of a connection. `close` is graceful: it stops sending, but earlier frames are still delivered, and
 * frames are received until the close completes.
 */
export class Endpoint {
  readonly node: NodeName;
  readonly link: LinkName;
  readonly connection: Connection;
  isOpen = true;
  /** The kernel's view, in frames. */
  readonly tcp = { sentCount: 0, acknowledgedCount: 0, receivedCount: 0, heardAtMs: 0 };
  #isClosing = false;
  #onFrame: ((frame: Frame) => void) | undefined;
  #onClosed: (by: LinkLossCause) => void = () => undefined;
  #early: Frame[] = [];

  constructor(connection: Connection, node: NodeName, link: LinkName) {
    this.connection = connection;
    this.node = node;
    this.link = link;
  }

  /** Attaches the receiver and delivers the frames that arrived earlier. */
  attach(onFrame: (frame: Frame) => void, onClosed: (by: LinkLossCause) => void): void {
    this.#onFrame = onFrame;
    this.#onClosed = onClosed;
    for (const frame of this.#early.splice(0)) {
      onFrame(frame);
    }
    if (!this.isOpen) {
      this.connection.later(0, () => {
        onClosed("closed");
      });
    }
  }

  readProgress(): TcpProgress {
    const { sentCount, acknowledgedCount, heardAtMs } = this.tcp;
    const silentMs = this.connection.nowMs - heardAtMs;
    return { sentBytes: sentCount, acknowledgedBytes: acknowledgedCount, silentMs };
  }

  /** Tries a new connection on this link, and returns a function that cancels the attempt. */
  confirm(onResponse: () => void): () => void {
    let isCancelled = false;
    const { connection, node } = this;
    connection.sendSegment(node, () => connection.sendSegment(peerOf(node), () => !isCancelled && onResponse()));
    return () => (isCancelled = true);
  }

  send(frame: Frame, isUrgent: boolean): void {
    if (this.isOpen && !this.#isClosing) {
      this.connection.transmit(this.node, frame, isUrgent);
    }
  }

  close(finishMs: number): void {
    if (this.isOpen && !this.#isClosing) {
      this.#isClosing = true;
      this.connection.transmitClose(this.node);
      this.connection.later(finishMs, () => {
        this.end("closed");
      });
    }
  }

  /** The process destroyed it or died: the kernel notifies the other end. */
  destroy(): void {
    if (this.isOpen) {
      this.isOpen = false;
      if (!this.#isClosing) {
        this.connection.transmitClose(this.node);
      }
    }
  }

  /** Destroys the connection and notifies its owner immediately. */
  abandon(by: LinkLossCause): void {
    if (this.isOpen) {
      this.destroy();
      this.#onClosed(by);
    }
  }

  /** Closes without notifying either end. */
  losePower(): void {
    this.isOpen = false;
  }

  receive(frame: Frame): void {
    if (this.#onFrame === undefined) {
      this.#early.push(frame);
    } else {
      this.#onFrame(frame);
    }
  }

  /** Marks it as closed and notifies its owner. */
  end(by: LinkLossCause): void {
    if (this.isOpen) {
      this.isOpen = false;
      this.#onClosed(by);
    }
  }
}

type Lane = { lastMs: number };

export class Connection {
  readonly ends: Readonly<Record<NodeName, Endpoint>>;
  readonly #world: World;
  readonly #link: LinkName;
  readonly #lanes: Record<NodeName, { urgent: Lane; plain: Lane }>;
  readonly #stalled: Record<NodeName, (() => void)[]> = { a: [], b: [] };
  readonly #acknowledging = new Set<Endpoint>();

  constructor(world: World, link: LinkName) {
    this.#world = world;
    this.#link = link;
    this.ends = { a: new Endpoint(this, "a", link), b: new Endpoint(this, "b", link) };
    const lanes = (): { urgent: Lane; plain: Lane } => ({ urgent: { lastMs: 0 }, plain: { lastMs: 0 } });
    this.#lanes = { a: lanes(), b: lanes() };
  }

  get nowMs(): number {
    return this.#world.clock.nowMs;
  }

  transmit(from: NodeName, frame: Frame, isUrgent: boolean): void {
    const acknowledgedCount = this.ends[from].tcp.receivedCount;
    this.ends[from].tcp.sentCount += 1;
    const lanes = this.#lanes[from];
    const arriveMs = this.#arrivalMs(from, isUrgent ? lanes.urgent : lanes.plain);
    if (!isUrgent) {
      // Urgent frames may overtake; plain ones never do.
      lanes.plain.lastMs = Math.max(arriveMs, lanes.urgent.lastMs);
    }
    this.#scheduleArrival(from, isUrgent ? arriveMs : lanes.plain.lastMs, () => {
      const to = this.ends[peerOf(from)];
      if (to.isOpen) {
        to.tcp.receivedCount += 1;
        this.#hear(to, acknowledgedCount);
        this.#acknowledgeLater(to);
        to.receive(frame);
      } else if (this.ends[from].isOpen && this.#world.hosts[to.node].isOn) {
        this.transmitClose(peerOf(from)); // A closed end responds with a reset.
      }
    });
  }

  /** Sends a segment from a kernel, which does not repeat it. */
  sendSegment(from: NodeName, onArrival: () => void): void {
    const path = this.#world.path(this.#link, from);
    if (this.#world.hosts[from].isOn && !path.isCut) {
      this.later(path.propagationMs + path.slowMs, onArrival);
    }
  }

  #hear({ tcp }: Endpoint, acknowledgedCount: number): void {
    tcp.heardAtMs = this.nowMs;
    tcp.acknowledgedCount = Math.max(tcp.acknowledgedCount, acknowledgedCount);
  }

  #acknowledgeLater(end: Endpoint): void {
    if (!this.#world.probesHosts || this.#acknowledging.has(end)) {
      return;
    }
    this.#acknowledging.add(end);
    this.later(DELAYED_ACK_MS, () => {
      const { receivedCount } = end.tcp;
      this.#acknowledging.delete(end);
      if (end.isOpen) {
        this.sendSegment(end.node, () => this.#hear(this.ends[peerOf(end.node)], receivedCount));
      }
    });
  }

  transmitClose(from: NodeName): void {
    const lanes = this.#lanes[from];
    const arriveMs = Math.max(this.#arrivalMs(from, lanes.plain), lanes.urgent.lastMs);
    this.#scheduleArrival(from, arriveMs, () => {
      this.ends[peerOf(from)].end("closed");
    });
  }

  later(delayMs: number, run: () => void): void {
    this.#world.clock.after(delayMs, run);
  }

  #arrivalMs(from: NodeName, lane: Lane): number {
    const { random, clock } = this.#world;
    const path = this.#world.path(this.#link, from);
    let ms = path.propagationMs + 0.1 + 0.4 * random.fraction() + (path.slowMs > 0 ? random.below(path.slowMs) : 0);
    while (random.chance(path.loss)) {
      ms += 200;
    }
    lane.lastMs = Math.max(lane.lastMs, clock.nowMs + ms);
    return lane.lastMs;
  }

  #scheduleArrival(from: NodeName, atMs: number, arrive: () => void): ScheduledTask {
    const { clock } = this.#world;
    return clock.after(atMs - clock.nowMs, () => {
      const stalled = this.#stalled[from];
      if (this.#world.path(this.#link, from).isCut || stalled.length > 0) {
        stalled.push(arrive);
        if (stalled.length === 1) {
          this.#awaitHealing(from);
        }
        return;
      }
      arrive();
    });
  }

  /** TCP retransmits with backoff; after the cut, everything arrives at once, in order. */
  #awaitHealing(from: NodeName): void {
    this.#world.clock.after(50 + this.#world.random.below(400), () => {
      if (this.#world.path(this.#link, from).isCut) {
        if (this.ends.a.isOpen || this.ends.b.isOpen) {
          this.#awaitHealing(from);
        }
        return;
      }
      const waiting = this.#stalled[from].splice(0);
      waiting.forEach((arrive) => {
        arrive();
      });
    });
  }
}

/** One attempt to reach the other side's listener. */
export function connect(
  world: World,
  from: NodeName,
  link: LinkName,
  onDone: (endpoint: Endpoint | undefined) => void,
): void {
  const { clock, random } = world;
  const to = peerOf(from);
  const paths = [world.path(link, from), world.path(link, to)];
  const roundMs =
    1 + random.fraction() * 4 + paths.reduce((sum, { slowMs, propagationMs }) => sum + slowMs + propagationMs, 0);
  const timeOut = (): void => {
    clock.after(1_000, () => {
      onDone(undefined);
    });
  };
  clock.after(roundMs, () => {
    const isCut = world.path(link, from).isCut || world.path(link, to).isCut;
    const { engine, isOn } = world.hosts[to];
    if (isCut || !isOn || !world.hosts[from].isOn) {
      timeOut();
    } else if (engine?.acceptsLinks !== true) {
      onDone(undefined);
    } else {
      const connection = new Connection(world, link);
      engine.enter(() => {
        engine.acceptLink(link, connection.ends[to]);
      });
      clock.after(random.fraction() * 2, () => {
        onDone(connection.ends[from]);
      });
    }
  });
}
