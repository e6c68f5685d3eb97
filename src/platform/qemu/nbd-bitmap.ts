/** Reads a dirty bitmap from QEMU's NBD server. */
import { Failure, messageOf } from "../../lib/failure.ts";
import { connectPinned } from "../linux/pinned-files.ts";
import { NbdClient, type NbdExtent } from "./nbd-client.ts";

export class BitmapFailure extends Failure<{ readonly code: "BitmapNotRead"; readonly reason: string }> {}

type Exported = { readonly name: string; readonly context: string; readonly bytes: number };

const READ_TIMEOUT_MS = 10_000;
const BYTES_PER_REQUEST = 2 ** 31;

/**
 * Returns the dirty extents, in bytes, of the export behind the socket `path`. Rejects with a {@link BitmapFailure} if the
 * server refuses, ends the connection or is silent for ten seconds.
 */
export async function readBitmap(path: string, { name, context, bytes }: Exported): Promise<readonly NbdExtent[]> {
  const socket = connectPinned(path);
  socket.setTimeout(READ_TIMEOUT_MS, () => socket.destroy(new Error("QEMU's NBD server does not answer")));
  try {
    const client = await NbdClient.open(socket, { name, context, server: "QEMU's NBD server" });
    const extents: NbdExtent[] = [];
    for (let offset = 0; offset < bytes;) {
      for (const extent of await client.readStatus({ offset, bytes: Math.min(BYTES_PER_REQUEST, bytes - offset) })) {
        extents.push(extent);
        offset += extent.bytes;
      }
    }
    return extents.filter(({ flags }) => flags !== 0);
  } catch (error) {
    const reason = messageOf(error);
    throw new BitmapFailure({ code: "BitmapNotRead", reason }, `cannot read QEMU's dirty bitmap: ${reason}`);
  } finally {
    socket.destroy();
  }
}
