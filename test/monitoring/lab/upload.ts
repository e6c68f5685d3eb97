/**
 * A competing upload, which keeps a link's queue filled. Its socket's buffer bounds the queue, so nothing is dropped.
 *
 * usage: node upload.ts ADDRESS BUFFER_BYTES
 */
import { createSocket } from "node:dgram";

const DISCARD_PORT = 9;

const [address, bufferBytes] = process.argv.slice(2);
const socket = createSocket({ type: "udp4", sendBufferSize: Number(bufferBytes) });
const datagram = Buffer.alloc(1_400);

function sendNext(): void {
  socket.send(datagram, DISCARD_PORT, address, sendNext);
}
sendNext();
