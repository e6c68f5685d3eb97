import { describe, expect, test } from "@jest/globals";
import type { RingReader } from "../disks/ring-reader.ts";
import { ConfirmedOutput } from "./confirmed-output.ts";

const PACKET_BYTES = 8;

/** As the real gate, it wakes the engine once after each `position`, and sends whatever it is told to, with or without a lease. */
class FakeGate {
  hasLease = true;
  /** What the clients have seen. */
  readonly sent: string[] = [];
  releasesCount = 0;
  /** The positions of a new gate start at the ring's counter, which is 0 again after it has wrapped. */
  #head = 0;
  #held: { readonly packet: string; readonly end: number }[];
  #isArmed = false;
  #onOutput: (() => void) | undefined;
  #onRenewal: (() => void) | undefined;

  constructor(held: readonly string[]) {
    this.#held = held.map((packet) => ({ packet, end: 0 }));
  }

  get heldPackets(): number {
    return this.#held.length;
  }

  get awaitsWrites(): boolean {
    return this.#onRenewal !== undefined;
  }

  awaitWrites(release: (() => void) | undefined): void {
    this.#onRenewal = release;
  }

  onOutput(callback: () => void): void {
    this.#onOutput = callback;
  }

  position(): number {
    this.#isArmed = true;
    return this.#head;
  }

  releaseThrough(position: number): { packets: number; bytes: number; dropped: number } {
    this.releasesCount += 1;
    const released = this.#held.filter(({ end }) => end <= position).map(({ packet }) => packet);
    this.#held = this.#held.slice(released.length);
    this.sent.push(...released);
    return { packets: released.length, bytes: released.length * PACKET_BYTES, dropped: 0 };
  }

  /** The VM sends a packet, and the engine has not woken up yet. */
  buffer(packet: string): void {
    this.#head += PACKET_BYTES;
    this.#held.push({ packet, end: this.#head });
  }

  send(packet: string): void {
    this.buffer(packet);
    if (this.#isArmed) {
      this.#isArmed = false;
      this.#onOutput?.();
    }
  }

  renewLease(): void {
    this.hasLease = true;
    this.#onRenewal?.();
  }
}

/** A position is a number of writes. */
class FakeReader {
  readonly ring = { completedHead: 0 };
  isFlushing = false;
  isFlushInFlight = false;
  /** The writes that are on their way to the standby. */
  drained = 0;
  lookupsCount = 0;
  onConfirmed = (): void => undefined;
  #confirmed = 0;

  isConfirmed(position: number): boolean {
    this.lookupsCount += 1;
    return position <= this.#confirmed;
  }

  drain(): void {
    this.drained = this.ring.completedHead;
  }

  write(): void {
    this.ring.completedHead += 1;
  }

  confirm(position: number): void {
    this.#confirmed = position;
    this.onConfirmed();
  }
}

function start(held: readonly string[] = []) {
  const [gate, reader] = [new FakeGate(held), new FakeReader()];
  const output = new ConfirmedOutput(gate, reader as unknown as RingReader);
  /** The VM writes, and then tells a client. */
  const commit = (reply: string): void => {
    reader.write();
    gate.send(reply);
  };
  return { gate, reader, output, commit };
}

describe("a packet", () => {
  test("[reply-awaits-writes] leaves only when the standby has confirmed every write before it", () => {
    const { gate, reader, commit } = start();
    commit("first");
    reader.write();
    commit("second");
    expect(gate.sent).toEqual([]);
    reader.confirm(1);
    expect(gate.sent).toEqual(["first"]);
    reader.confirm(2);
    expect(gate.sent).toEqual(["first"]);
    reader.confirm(3);
    expect(gate.sent).toEqual(["first", "second"]);
  });

  test("does not wait for later writes", () => {
    const { gate, reader, commit } = start();
    commit("reply");
    reader.write();
    gate.renewLease();
    reader.confirm(1);
    expect([gate.sent, reader.drained]).toEqual([["reply"], 2]);
    reader.write();
    gate.renewLease();
    expect(reader.drained).toBe(2);
  });

  test("that is sent while the engine reads the positions waits for its own write", () => {
    const { gate, reader, commit } = start();
    const position = gate.position.bind(gate);
    gate.position = () => {
      gate.position = position;
      reader.write();
      gate.buffer("second");
      return position();
    };
    commit("first");
    reader.confirm(1);
    expect(gate.sent).not.toContain("second");
    reader.confirm(2);
    expect(gate.sent).toEqual(["first", "second"]);
  });

  test("that was buffered before the session leaves at once if no write is unconfirmed", () => {
    expect(start(["earlier"]).gate.sent).toEqual(["earlier"]);
  });

  test("is released once", () => {
    const { gate, reader, commit } = start();
    commit("reply");
    reader.confirm(1);
    gate.renewLease();
    expect([gate.sent, gate.releasesCount]).toEqual([["reply"], 1]);
  });
});

test("one confirmation releases the replies of several commits, in their order", () => {
  const { gate, reader, commit } = start();
  ["first", "second", "third"].forEach(commit);
  reader.confirm(2);
  expect(gate.sent).toEqual(["first", "second"]);
});

test("the cost of a confirmation does not grow with the packets that follow the same write", () => {
  const { gate, reader, commit } = start();
  ["first", "second", "third"].forEach(commit);
  ["fourth", "fifth"].forEach((packet) => gate.send(packet));
  reader.lookupsCount = 0;
  reader.confirm(3);
  expect([gate.sent.length, reader.lookupsCount]).toEqual([5, 3]);
});

test("without the lease a confirmed packet stays, because the standby may have taken over", () => {
  const { gate, reader, commit } = start();
  ["confirmed", "unconfirmed"].forEach(commit);
  gate.hasLease = false;
  reader.confirm(1);
  expect(gate.sent).toEqual([]);
  gate.renewLease();
  expect(gate.sent).toEqual(["confirmed"]);
});

describe("writes", () => {
  test("are sent at once if a packet waits for them", () => {
    const { reader, commit } = start();
    commit("reply");
    expect(reader.drained).toBe(1);
  });

  test("are gathered while no packet waits", () => {
    const { gate, reader } = start();
    reader.write();
    gate.buffer("passed");
    gate.releaseThrough(Infinity);
    gate.renewLease();
    expect(reader.drained).toBe(0);
  });

  test("are gathered while a flush is about to take them along", () => {
    const { reader, commit } = start();
    reader.isFlushing = true;
    commit("reply");
    expect(reader.drained).toBe(0);
  });
});

test("a packet that arrives during a flush leaves together with later ones", () => {
  const { gate, reader, commit } = start();
  reader.isFlushing = reader.isFlushInFlight = true;
  ["first", "second"].forEach(commit);
  reader.isFlushing = reader.isFlushInFlight = false;
  reader.confirm(1);
  expect([gate.sent, reader.drained]).toEqual([[], 2]);
  reader.confirm(2);
  expect(gate.sent).toEqual(["first", "second"]);
});

test("after the end, the buffered packets are left to the caller", () => {
  const { gate, reader, output, commit } = start();
  commit("reply");
  expect(gate.awaitsWrites).toBe(true);
  output.end();
  reader.confirm(1);
  expect([gate.sent, gate.awaitsWrites]).toEqual([[], false]);
});
