/**
 * Migration stream rewriting: the three changes that a migrator makes to the stream (QEMU's migration/savevm.c and
 * migration.c).
 *
 * The stream begins with 8 bytes of magic and version. A configuration section follows: the byte 7, a big-endian u32 length
 * and the machine's type. A standby is started without that section, and exits if it gets one.
 *
 * On the return path each message is a u16 type, a u16 length and that many bytes. SHUT ends the migration at the source. Until it
 * comes QEMU refuses `cont`; afterwards it would obey KubeVirt, which resumes what it finds paused.
 *
 * With the capability switchover-ack the source keeps its guest running until SWITCHOVER_ACK comes. The target's QEMU is not told
 * of the capability, and the migrator sends that message when the target has caught up.
 */
const STREAM_HEAD_BYTES = 8;
const CONFIGURATION_SECTION = 7;
const MACHINE_TYPE_BYTES_MAX = 256;
const MESSAGE_HEAD_BYTES = 4;
const SHUT = 1;

export const SWITCHOVER_ACK = Uint8Array.of(0, 7, 0, 0);

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** The first bytes of a stream without their configuration section; undefined while more are needed. Throws on others. */
export function dropConfiguration(head: Uint8Array): readonly Uint8Array[] | undefined {
  const nameAt = STREAM_HEAD_BYTES + 5;
  if (head.length < nameAt) {
    return undefined;
  }
  if (head[STREAM_HEAD_BYTES] !== CONFIGURATION_SECTION) {
    throw new RangeError("the migration stream has no configuration section");
  }
  const nameBytes = viewOf(head).getUint32(STREAM_HEAD_BYTES + 1);
  if (nameBytes > MACHINE_TYPE_BYTES_MAX) {
    throw new RangeError(`the migration stream names a machine type of ${nameBytes} bytes`);
  }
  const end = nameAt + nameBytes;
  return head.length < end ? undefined : [head.subarray(0, STREAM_HEAD_BYTES), head.subarray(end)];
}

/** Returns the length of the complete messages that may be forwarded to the source, and whether SHUT follows them. */
export function splitReturnPath(bytes: Uint8Array): { readonly passedBytes: number; readonly isShut: boolean } {
  const view = viewOf(bytes);
  let at = 0;
  while (at + MESSAGE_HEAD_BYTES <= bytes.length) {
    if (view.getUint16(at) === SHUT) {
      return { passedBytes: at, isShut: true };
    }
    const end = at + MESSAGE_HEAD_BYTES + view.getUint16(at + 2);
    if (end > bytes.length) {
      break;
    }
    at = end;
  }
  return { passedBytes: at, isShut: false };
}
