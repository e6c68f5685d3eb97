const UNITS = [
  { name: "TiB", bytes: 2 ** 40 },
  { name: "GiB", bytes: 2 ** 30 },
  { name: "MiB", bytes: 2 ** 20 },
  { name: "KiB", bytes: 2 ** 10 },
] as const;

/** `4.2 GiB`, `12 KiB`, `512 bytes`. */
export function formatSize(bytes: number): string {
  const unit = UNITS.find((each) => bytes >= each.bytes);
  return unit === undefined ? `${bytes} bytes` : `${Number((bytes / unit.bytes).toPrecision(3))} ${unit.name}`;
}
