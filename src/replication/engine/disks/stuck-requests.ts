/**
 * Finds the files that a process is blocked on, from its threads' system calls. That shows on which disk an
 * unresponsive QEMU hangs. Nothing here touches those files, because it would hang as well.
 *
 * Sees QEMU's aio=threads, the default of files; requests by Linux AIO or io_uring have no thread that waits for them.
 *
 * See proc_pid_syscall(5). The numbers are those of x86-64, which is what Twinrun runs on.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/** read, write, pread64, pwrite64, readv, writev, fsync, fdatasync, fallocate, preadv, pwritev, preadv2, pwritev2. */
const FILE_SYSCALLS: ReadonlySet<number> = new Set([0, 1, 17, 18, 19, 20, 74, 75, 285, 295, 296, 327, 328]);

/** Returns the paths as the process sees them; empty if it is not blocked on a file, or cannot be inspected. */
export function listBlockingFiles(pid: number): readonly string[] {
  const procDirectory = `/proc/${pid.toString()}`;
  const descriptors = listDirectory(`${procDirectory}/task`).flatMap(
    (thread) => readBlockingDescriptor(`${procDirectory}/task/${thread}`) ?? [],
  );
  return [...new Set(descriptors)].flatMap((descriptor) => {
    const path = tryRead(() => readlinkSync(`${procDirectory}/fd/${descriptor.toString()}`));
    return path?.startsWith("/") === true ? [path] : [];
  });
}

/**
 * Returns the descriptor on which a thread is blocked in a file call. The kernel shows "18 0x1d ..." for such a thread,
 * and "running" for one that runs.
 */
function readBlockingDescriptor(thread: string): number | undefined {
  const text = tryRead(() => readFileSync(`${thread}/syscall`, "utf8")) ?? "";
  const [syscall = "", descriptor = ""] = text.split(" ");
  return syscall !== "" && FILE_SYSCALLS.has(Number(syscall)) ? Number(descriptor) : undefined;
}

const listDirectory = (directory: string): readonly string[] => tryRead(() => readdirSync(directory)) ?? [];

/** Returns undefined if `read` throws, because the process may end at any moment. */
function tryRead<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Compares only the last two parts of the paths, because a pod and its node name the parent directories differently. */
export function hasSamePathSuffix(left: string, right: string): boolean {
  const suffix = (path: string): string => path.split("/").slice(-2).join("/");
  return suffix(left) === suffix(right);
}
