import { once } from "node:events";
import { connect, type NetConnectOpts } from "node:net";

/** Checks that a port or unix socket accepts connections. Nothing is sent or read. */
export async function isListening(address: NetConnectOpts): Promise<boolean> {
  const socket = connect(address);
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
