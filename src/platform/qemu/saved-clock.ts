/** Parser for QEMU's virtual clock in a saved device state. */

/** Its section in the stream: a length and a name; then instance and version (u32 each), the ticks, 8 unused bytes and the clock. */
const SECTION = Buffer.from("\u0005timer", "latin1");
const VERSION = 2;
const VERSION_OFFSET = SECTION.length + 4;
const TICKS_OFFSET = VERSION_OFFSET + 4;
const CLOCK_OFFSET = TICKS_OFFSET + 8 + 8;

export interface SavedClocks {
  /** The CPU's tick counter. */
  readonly ticks: bigint;
  readonly ns: bigint;
  /** The offsets of `ticks` and `ns` in the state. Each is stored as a big-endian i64. */
  readonly ticksAt: number;
  readonly nsAt: number;
}

/** Returns undefined if the state has no timer section of the known version. */
export function findSavedClocks(state: Buffer): SavedClocks | undefined {
  const at = state.indexOf(SECTION);
  if (at < 0 || at + CLOCK_OFFSET + 8 > state.length || state.readUInt32BE(at + VERSION_OFFSET) !== VERSION) {
    return undefined;
  }
  const ticksAt = at + TICKS_OFFSET;
  const nsAt = at + CLOCK_OFFSET;
  return { ticks: state.readBigInt64BE(ticksAt), ns: state.readBigInt64BE(nsAt), ticksAt, nsAt };
}

/**
 * Returns the guest's clock in ms, from a zero point that stays the same for as long as the guest lives. Returns
 * undefined if the state does not contain it.
 */
export function readSavedClock(state: Uint8Array): number | undefined {
  const clocks = findSavedClocks(Buffer.from(state.buffer, state.byteOffset, state.byteLength));
  return clocks === undefined ? undefined : Number(clocks.ns) / 1e6;
}
