/**
 * TCP port probe for a guest in an isolated network.
 *
 * It works on raw Ethernet frames: it learns the guest's IPv4 addresses from its traffic, replies to ARP requests for
 * every other address (the guest may need its gateway before it responds), sends a SYN, and waits for the SYN-ACK. So
 * no port of this host leads to the guest, and the guest may have any address. QEMU's port forwarding accepts a
 * connection before the guest has responded, which proves nothing.
 */
import { randomBytes } from "node:crypto";

export type ProbedPort = {
  /** The MAC addresses of the guest's NICs, in the form 52:54:00:12:34:56. */
  readonly macs: readonly string[];
  /** The TCP port to probe. Without it nothing is probed. */
  readonly port?: number | undefined;
  /** The guest's IPv4 address, for a guest that does not reveal it by itself. */
  readonly address?: string | undefined;
};

/** `noAddress` means that the guest has revealed no address at which it could be probed. */
export type ProbedPortState = "noAddress" | "none" | "refused" | "open";

const OWN_MAC = Buffer.from("025457000001", "hex");
const OWN_PORT = 49_152;
const ARP = 0x0806;
const IPV4 = 0x0800;
const TCP = 6;
const ARP_BYTES = 42;
const SEGMENT_BYTES = 20;
const [SYN, RST, SYN_ACK] = [0x02, 0x04, 0x12];
const ADDRESSES_MAX = 16;

type Neighbour = { readonly address: Buffer; readonly mac: Buffer };

export class PortProbe {
  readonly #port: number | undefined;
  readonly #macs: ReadonlySet<string>;
  readonly #guests = new Map<string, Neighbour>();
  #state: ProbedPortState = "none";

  constructor({ macs, port, address }: ProbedPort) {
    const raw = macs.map((mac) => Buffer.from(mac.replaceAll(":", ""), "hex"));
    this.#port = port;
    this.#macs = new Set(raw.map((mac) => mac.toString("hex")));
    const [first] = raw;
    if (address !== undefined && first !== undefined) {
      this.#learn(Buffer.from(address.split(".").map(Number)), first);
    }
  }

  get state(): ProbedPortState {
    return this.#guests.size === 0 ? "noAddress" : this.#state;
  }

  createProbes(): readonly Buffer[] {
    const port = this.#port;
    return port === undefined
      ? []
      : [...this.#guests.values()].map((guest) => encodeSegment(guest, port, SYN, randomBytes(4).readUInt32BE()));
  }

  /** Returns the frames to send in reply. */
  receive(frame: Buffer): readonly Buffer[] {
    if (frame.length < 34 || !this.#macs.has(frame.toString("hex", 6, 12))) {
      return [];
    }
    const type = frame.readUInt16BE(12);
    if (type === ARP && frame.length >= ARP_BYTES) {
      return this.#onArp(frame);
    }
    return type === IPV4 ? this.#onPacket(frame) : [];
  }

  #onArp(frame: Buffer): readonly Buffer[] {
    const [sender, target] = [frame.subarray(28, 32), frame.subarray(38, 42)];
    const isRequest = frame.readUInt16BE(20) === 1;
    const isProbe = sender.every((byte) => byte === 0);
    if (!isProbe) {
      this.#learn(sender, frame.subarray(6, 12));
    }
    // A request for the guest's own address is duplicate address detection.
    if (!isRequest || isProbe || this.#guests.has(target.toString("hex"))) {
      return [];
    }
    const header = Buffer.from("080600010800060400", "hex");
    const reply = [
      frame.subarray(6, 12),
      OWN_MAC,
      header,
      Buffer.of(2),
      OWN_MAC,
      target,
      frame.subarray(6, 12),
      sender,
    ];
    return [Buffer.concat(reply)];
  }

  #onPacket(frame: Buffer): readonly Buffer[] {
    const [from, to] = [frame.subarray(26, 30), frame.subarray(30, 34)];
    if (isUnicast(from)) {
      this.#learn(from, frame.subarray(6, 12));
    }
    const segment = frame.subarray(14 + (frame.readUInt8(14) & 0xf) * 4);
    const guest = this.#guests.get(from.toString("hex"));
    const isTcp = frame.readUInt8(23) === TCP && segment.length >= SEGMENT_BYTES;
    return guest !== undefined && isTcp && to.equals(neighbourOf(from)) ? this.#onSegment(guest, segment) : [];
  }

  #onSegment(guest: Neighbour, segment: Buffer): readonly Buffer[] {
    const [port, ownPort, flags] = [segment.readUInt16BE(0), segment.readUInt16BE(2), segment.readUInt8(13)];
    if (port !== this.#port || ownPort !== OWN_PORT) {
      return [];
    }
    if ((flags & SYN_ACK) === SYN_ACK) {
      this.#state = "open";
      return [encodeSegment(guest, port, RST, segment.readUInt32BE(8))];
    }
    if ((flags & RST) !== 0 && this.#state === "none") {
      this.#state = "refused";
    }
    return [];
  }

  #learn(address: Buffer, mac: Buffer): void {
    if (this.#guests.size < ADDRESSES_MAX) {
      this.#guests.set(address.toString("hex"), { address: Buffer.from(address), mac: Buffer.from(mac) });
    }
  }
}

const isUnicast = ([first = 0]: Buffer): boolean => first > 0 && first < 224;

/**
 * An address in the guest's own subnet, so that a guest without a gateway can reply. It is the second or third of the guest's
 * block of four, which is no network or broadcast address in any subnet down to /30.
 */
function neighbourOf(address: Buffer): Buffer {
  const last = address[3] ?? 0;
  const position = last % 4;
  return Buffer.from([...address.subarray(0, 3), last - position + (position === 1 || position === 3 ? 2 : 1)]);
}

function encodeSegment({ address, mac }: Neighbour, port: number, flags: number, sequence: number): Buffer {
  const own = neighbourOf(address);
  const segment = Buffer.alloc(SEGMENT_BYTES);
  segment.writeUInt16BE(OWN_PORT, 0);
  segment.writeUInt16BE(port, 2);
  segment.writeUInt32BE(sequence, 4);
  segment.writeUInt8(0x50, 12);
  segment.writeUInt8(flags, 13);
  segment.writeUInt16BE(0x4000, 14);
  segment.writeUInt16BE(
    internetChecksum(Buffer.concat([own, address, Buffer.of(0, TCP, 0, segment.length), segment])),
    16,
  );
  const packet = Buffer.from("4500002800004000400600000000000000000000", "hex");
  own.copy(packet, 12);
  address.copy(packet, 16);
  packet.writeUInt16BE(internetChecksum(packet), 10);
  // The minimum Ethernet frame size is 60 bytes.
  return Buffer.concat([mac, OWN_MAC, Buffer.of(IPV4 >> 8, IPV4 & 0xff), packet, segment], 60);
}

/** The checksum of the internet protocols (RFC 1071) over an even number of bytes. */
function internetChecksum(bytes: Buffer): number {
  let sum = 0;
  for (let at = 0; at < bytes.length; at += 2) {
    sum += bytes.readUInt16BE(at);
  }
  while (sum > 0xffff) {
    sum = (sum & 0xffff) + (sum >> 16);
  }
  return ~sum & 0xffff;
}
