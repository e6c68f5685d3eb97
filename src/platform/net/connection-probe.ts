/**
 * Connection probe: tests whether a host's kernel responds, by opening a TCP connection.
 *
 * A kernel accepts or refuses one at once. That involves no process, no delayed acknowledgement and no state of another socket.
 */
import { connect } from "node:net";
import type { Target } from "./net-failure.ts";

/** `onResponse` is called at most once. Returns a function that cancels the probe. */
export function probeConnection(target: Target, localHost: string, onResponse: () => void): () => void {
  const socket = connect({ ...target, localAddress: localHost });
  socket.once("connect", () => {
    socket.resetAndDestroy(); // Leaves no state in either kernel.
    onResponse();
  });
  socket.on("error", ({ code }: NodeJS.ErrnoException) => {
    // Any other error comes from this host or a router.
    if (code === "ECONNREFUSED") {
      onResponse();
    }
  });
  return () => void socket.destroy();
}
