import type { Socket } from "node:net";

/** The descriptor of a socket, for calls that Node does not offer; undefined once the socket is closed. */
export function findDescriptor(socket: Socket): number | undefined {
  const fd = (socket as { _handle?: { fd?: number } | null })._handle?.fd;
  return fd === undefined || fd < 0 ? undefined : fd;
}
