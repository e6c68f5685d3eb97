/** Retired volumes as table rows and prompt lines. Shared by the CLI and the console. */
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import { formatAgeOf } from "../../lib/age.ts";
import type { Column } from "../../lib/table.ts";
import { CONTENT_COLUMN, formatContent } from "./content-text.ts";

const formatReason = ({ reason, isNewest }: RetiredVolume): string => (isNewest === true ? `${reason},Newest` : reason);

export const listRetiredColumns = (nowMs: number): readonly Column<RetiredVolume>[] => [
  { header: "CLAIM", cell: ({ claim }) => claim },
  { header: "DISK", cell: ({ disk }) => disk },
  { header: "NODE", cell: ({ node }) => node ?? "<none>" },
  { header: "REASON", cell: formatReason },
  { header: "AGE", cell: ({ since }) => formatAgeOf(since, nowMs) },
  CONTENT_COLUMN,
];

const REASON_TEXTS: Readonly<Record<RetiredVolume["reason"], string>> = {
  Replaced: "It belongs to the previous standby, and is the only fallback until the new one is in sync.",
  Diverged: "It may have writes that no other volume has.",
  Detached: "Its disk was detached, and no replica has its data.",
  Unknown: "There is no record of it, so it may have writes that no other volume has.",
};

export function explainRetired({ claim, disk, node, reason, content, isNewest }: RetiredVolume): string {
  const place = node === undefined ? "" : ` on ${node}`;
  const newest = isNewest === true ? " This is the newest copy of the disk." : "";
  return `Content of retired volume ${claim} (disk ${disk}${place}): ${formatContent(content)}. ${REASON_TEXTS[reason]}${newest}`;
}
