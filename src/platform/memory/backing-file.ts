/**
 * Backing file of a shared RAM block (memfd, /dev/shm). Its holes are untouched guest memory, and punching a hole frees
 * memory while QEMU runs.
 *
 * It is opened through QEMU's descriptor in /proc/PID/fd, because a memfd has no name and other files may be in another
 * mount namespace.
 */
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync, statfsSync, statSync } from "node:fs";
import { pinDescriptor } from "../linux/pinned-path.ts";
import type { RamBlock } from "./ram-blocks.ts";

export type BackingFile = { readonly fd: number; readonly offset: number };
/** In an `anonymous` block, unmapped pages are zero. That does not hold for a private file mapping, which is `unknown`. */
export type Backing =
  { readonly tag: "shared"; readonly file: BackingFile } | { readonly tag: "anonymous" } | { readonly tag: "unknown" };

const HUGETLBFS_MAGIC = 0x958458f6;

export function openBacking(pid: number, block: RamBlock): Backing {
  const vma = readVma(pid, block.address);
  if (vma === undefined) {
    return { tag: "unknown" };
  }
  if (!vma.shared) {
    return { tag: vma.inode === 0 ? "anonymous" : "unknown" };
  }
  const fd = openDescriptorOf(pid, vma);
  if (fd === undefined) {
    return { tag: "unknown" };
  }
  // hugetlbfs reports no holes. Punching one loses a reserved page, and older kernels silently skip parts of a page.
  if (readFileSystem(fd) === HUGETLBFS_MAGIC) {
    closeSync(fd);
    return { tag: "unknown" };
  }
  return { tag: "shared", file: { fd, offset: vma.offset } };
}

const readFileSystem = (fd: number): number => statfsSync(`/proc/self/fd/${fd}`).type;

export function closeBacking(backing: Backing): void {
  if (backing.tag === "shared") {
    closeSync(backing.file.fd);
  }
}

type Vma = { readonly shared: boolean; readonly offset: number; readonly inode: number; readonly path: string };

/** START-END PERMISSIONS OFFSET DEVICE INODE PATH, of /proc/PID/maps. */
const MAPS_LINE = /^(?<start>\w+)-(?<end>\w+) (?<permissions>\S+) (?<offset>\w+) \S+ (?<inode>\d+) *(?<path>.*)$/;

type MapsColumn = "start" | "end" | "permissions" | "offset" | "inode" | "path";

/** Returns the mapping that contains `address`, with the file offset of exactly that address. */
function readVma(pid: number, address: number): Vma | undefined {
  for (const line of readFileSync(`/proc/${pid}/maps`, "latin1").split("\n")) {
    const found = MAPS_LINE.exec(line)?.groups;
    if (found === undefined) {
      continue;
    }
    const { start, end, permissions, offset, inode, path } = found as Record<MapsColumn, string>;
    const from = Number.parseInt(start, 16);
    if (from <= address && address < Number.parseInt(end, 16)) {
      const fileOffset = Number.parseInt(offset, 16) + address - from;
      return { shared: permissions.endsWith("s"), offset: fileOffset, inode: Number(inode), path };
    }
  }
  return undefined;
}

/** Stats only the file whose path matches the mapping's, because a stat of a file on a hanging disk would block. */
function openDescriptorOf(pid: number, vma: Vma): number | undefined {
  const openIfMapped = (pinned: string): number | undefined => {
    const found = statSync(pinned);
    return found.isFile() && found.ino === vma.inode ? openSync(pinned, "r+") : undefined;
  };
  for (const name of readdirSync(`/proc/${pid}/fd`)) {
    const path = `/proc/${pid}/fd/${name}`;
    try {
      const fd = readlinkSync(path) === vma.path ? pinDescriptor(path).use(openIfMapped) : undefined;
      if (fd !== undefined) {
        return fd;
      }
    } catch {
      // The descriptor was closed meanwhile, or this process may not open its file.
    }
  }
  return undefined;
}
