/**
 * Taps of a standby's QEMU: discarding queued packets, announcing the VM's MAC addresses, and imitating them for a load check.
 *
 * A paused QEMU does not read its taps, so they fill with old broadcasts and then drop new packets. They are drained
 * repeatedly while the primary runs, so at a failover they hold only what arrived since the primary went silent. A
 * client's retransmission is then answered immediately instead of after the next one, which can be almost a second away
 * (exponential backoff: RFC 6298, 5.5).
 *
 * Switches, including this host's bridge, forward packets here only after they have learned the VM's addresses. QEMU
 * sends nothing while paused, so the announcement is written directly to the tap. It is the RARP packet that QEMU sends
 * after a migration (net/announce.c). The announcements of a running VM take the same way.
 */
import { closeSync, openSync, readdirSync, statSync } from "node:fs";
import { ioctl, ioctlAsync, openPidfd } from "./libc.ts";
import { PodDescriptor, TUN_DEVICE } from "./pod-files.ts";

/** linux/if_tun.h */
const TUNSETIFF = 0x400454ca;
const TUNGETIFF = 0x800454d2;
const TUNGETVNETHDRSZ = 0x800454d7;
const IFF_TAP_NO_PI = 0x1002;
const IFF_MULTI_QUEUE = 0x100;
const IFF_VNET_HDR = 0x4000;
const IFREQ_BYTES = 40;
const IFNAMSIZ = 16;
/** The longest packet with its offload header. */
const PACKET_BYTES_MAX = 65_536 + 64;
/**
 * The most packets discarded from a tap in one go. A tap keeps 1,000, so any more have arrived meanwhile and can wait
 * for the next call, which comes soon.
 */
const PACKETS_MAX = 2_000;
const ETHERNET_BYTES_MIN = 60;

/** A NIC and its tap, identified by QEMU's descriptor or by interface name. */
export type AnnouncedNic = {
  readonly mac: string | undefined;
  readonly fd: number | undefined;
  readonly interfaceName: string | undefined;
};

type Tap = {
  readonly own: PodDescriptor;
  readonly fdInQemu: number;
  readonly interfaceName: string;
  /** The length of virtio's offload header, which comes before each packet. */
  readonly headerBytes: number;
};

export class StandbyTaps {
  readonly #taps: readonly Tap[];
  readonly #packet = Buffer.allocUnsafe(PACKET_BYTES_MAX);

  private constructor(taps: readonly Tap[]) {
    this.#taps = taps;
  }

  /** Opens every queue of every tap that process `pid` has open. */
  static open(pid: number): StandbyTaps {
    const pidfd = openPidfd(pid);
    try {
      return new StandbyTaps(
        listTaps(pid).flatMap((fdInQemu) => {
          const own = PodDescriptor.find(pidfd, fdInQemu, "tap");
          return own === undefined ? [] : [openTap(fdInQemu, own)];
        }),
      );
    } finally {
      closeSync(pidfd);
    }
  }

  /** Discards the packets that wait in the taps and returns their number. */
  discard(): number {
    return this.#taps.reduce((count, { own }) => count + this.#drain(own), 0);
  }

  /** Announces the NICs' addresses to switches. Returns the number announced, because some NICs have no tap. */
  announce(nics: readonly AnnouncedNic[]): number {
    return nics.filter((nic) => nic.mac !== undefined && this.send(nic, [encodeAnnouncement(nic.mac)])).length;
  }

  /** Sends frames to the network as if the NIC had sent them, past the output gate. Returns whether it could. */
  send(nic: AnnouncedNic, frames: readonly Buffer[]): boolean {
    const tap = this.#find(nic);
    const write = ({ own, headerBytes }: Tap, frame: Buffer): boolean =>
      own.write(Buffer.concat([Buffer.alloc(headerBytes), frame])) === "written";
    return tap !== undefined && frames.every((frame) => write(tap, frame));
  }

  findInterface(nic: AnnouncedNic): string | undefined {
    return this.#find(nic)?.interfaceName;
  }

  close(): void {
    this.#taps.forEach(({ own }) => own[Symbol.dispose]());
  }

  #find({ fd, interfaceName }: AnnouncedNic): Tap | undefined {
    return this.#taps.find((each) => each.fdInQemu === fd || each.interfaceName === interfaceName);
  }

  #drain(tap: PodDescriptor): number {
    let count = 0;
    while (count < PACKETS_MAX && tap.read(this.#packet)) {
      count += 1;
    }
    return count;
  }
}

/** Whether QEMU's descriptor is open, and is not one whose writes the shim buffers. */
export function isOtherThanTap(pid: number, fdInQemu: number): boolean {
  const stats = statSync(`/proc/${pid}/fd/${fdInQemu}`, { throwIfNoEntry: false });
  return stats !== undefined && !(stats.isCharacterDevice() && stats.rdev === TUN_DEVICE);
}

/** Whether packets on this tap of a QEMU begin with virtio's offload header. */
export function hasOffloadHeader(pid: number, fdInQemu: number): boolean {
  using opened = new DisposableStack();
  const own = opened.use(PodDescriptor.find(opened.adopt(openPidfd(pid), closeSync), fdInQemu, "tap"));
  return own !== undefined && openTap(fdInQemu, own).headerBytes > 0;
}

/** Returns a descriptor for each queue of a new tap. It stays down, and is removed with its last descriptor. */
export async function createTap(queues: number, hasHeader: boolean): Promise<readonly number[]> {
  const request = Buffer.alloc(IFREQ_BYTES);
  request.write("twinrun-load%d"); // The kernel writes the name back, by which the further queues attach.
  request.writeUInt16LE(IFF_TAP_NO_PI | (hasHeader ? IFF_VNET_HDR : 0) | (queues > 1 ? IFF_MULTI_QUEUE : 0), IFNAMSIZ);
  const fds: number[] = [];
  while (fds.length < queues) {
    const fd = openSync("/dev/net/tun", "r+");
    fds.push(fd);
    // SAFETY: a struct ifreq that outlives the call. The call waits for a lock of all network configuration.
    if ((await ioctlAsync(fd, TUNSETIFF, request)) !== 0) {
      fds.forEach((each) => closeSync(each));
      throw new Error("cannot create a tap: the agent needs CAP_NET_ADMIN");
    }
  }
  return fds;
}

function listTaps(pid: number): number[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return statSync(`/proc/${pid}/fd/${fd}`).rdev === TUN_DEVICE ? [Number(fd)] : [];
    } catch {
      return []; // Closed meanwhile.
    }
  });
}

function openTap(fdInQemu: number, own: PodDescriptor): Tap {
  const request = Buffer.alloc(IFREQ_BYTES);
  const headerBytes = new Int32Array(1);
  // SAFETY: a struct ifreq and an int, both alive until their call returns. One that fails leaves its zeros: no name, no header.
  ioctl(own.fd, TUNGETIFF, request);
  ioctl(own.fd, TUNGETVNETHDRSZ, headerBytes);
  const hasHeader = (request.readUInt16LE(IFNAMSIZ) & IFF_VNET_HDR) !== 0;
  const [interfaceName = ""] = request.toString("latin1", 0, IFNAMSIZ).split("\0");
  return { own, fdInQemu, interfaceName, headerBytes: hasHeader ? (headerBytes[0] ?? 0) : 0 };
}

/** Builds a broadcast reverse ARP request (RFC 903) in which the NIC asks for its own address. */
function encodeAnnouncement(mac: string): Buffer {
  const address = Buffer.from(mac.replaceAll(":", ""), "hex");
  const frame = Buffer.alloc(ETHERNET_BYTES_MIN);
  frame.fill(0xff, 0, 6).set(address, 6);
  frame.set([0x80, 0x35, 0, 1, 0x08, 0, 6, 4, 0, 3], 12);
  frame.set(address, 22);
  frame.set(address, 32);
  return frame;
}
