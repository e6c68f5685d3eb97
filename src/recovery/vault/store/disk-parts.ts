/** Set operations on byte ranges of a disk. Unless stated otherwise, a list is sorted and its parts do not overlap. */
export type DiskPart = { readonly offset: number; readonly bytes: number };

export function* splitParts({ offset, bytes }: DiskPart, bytesMax: number): Generator<DiskPart> {
  for (let at = 0; at < bytes; at += bytesMax) {
    yield { offset: offset + at, bytes: Math.min(bytesMax, bytes - at) };
  }
}

/** Sorts any parts, and joins those that touch or overlap. */
export function joinParts(parts: readonly DiskPart[]): readonly DiskPart[] {
  const joined: { offset: number; bytes: number }[] = [];
  for (const { offset, bytes } of [...parts].sort((a, b) => a.offset - b.offset)) {
    const last = joined.at(-1);
    if (last !== undefined && offset <= last.offset + last.bytes) {
      last.bytes = Math.max(last.bytes, offset + bytes - last.offset);
    } else {
      joined.push({ offset, bytes });
    }
  }
  return joined;
}

export function subtractParts(parts: readonly DiskPart[], others: readonly DiskPart[]): readonly DiskPart[] {
  const rest: DiskPart[] = [];
  let next = 0;
  for (const { offset, bytes } of parts) {
    const end = offset + bytes;
    for (let at = offset; at < end;) {
      const other = others[next] ?? { offset: end, bytes: 0 };
      if (other.offset > at) {
        rest.push({ offset: at, bytes: Math.min(other.offset, end) - at });
      }
      at = Math.max(at, other.offset + other.bytes);
      next += Number(other.offset + other.bytes <= end);
    }
  }
  return rest;
}

/** The intersection with `range`, after each part was widened to multiples of `unitBytes`. */
export function clipParts(parts: readonly DiskPart[], range: DiskPart, unitBytes = 1): readonly DiskPart[] {
  const clipped: DiskPart[] = [];
  for (const { offset, bytes } of parts) {
    const start = Math.max(range.offset, Math.floor(offset / unitBytes) * unitBytes);
    const end = Math.min(range.offset + range.bytes, Math.ceil((offset + bytes) / unitBytes) * unitBytes);
    if (end > start) {
      clipped.push({ offset: start, bytes: end - start });
    }
  }
  return joinParts(clipped);
}

/** The numbers of the units of this size that the part touches. */
export function* listUnits({ offset, bytes }: DiskPart, unitBytes: number): Generator<number> {
  for (let unit = Math.floor(offset / unitBytes); unit * unitBytes < offset + bytes; unit++) {
    yield unit;
  }
}
