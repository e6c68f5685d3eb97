/** A 42 by 16 pixel icon of a VM's replicas: solid is the primary, striped a standby in sync, dashed an empty replica. */
import type { ReactNode } from "react";
import type { Tone } from "../../core/protection-summary.ts";

/** The strokes between and inside the two boxes. */
const STROKES: Readonly<Record<Tone, string>> = {
  good: "M15 8h12M28 9l7-7M28 14 40 2M33 14l7-7",
  pending: "M17 8h2m2 0h2m2 0h2M28 14l5-5M33 14l2-2",
  needsAttention: "M18.5 5.5l5 5m0-5l-5 5",
  down: "M5.5 5.5l5 5m0-5l-5 5M31.5 5.5l5 5m0-5l-5 5",
  unknown: "M18.7 5a2.3 2.3 0 1 1 3.4 2c-.7.4-1.1.9-1.1 2M21 12.5v.2",
  off: "",
};

export function PairGlyph({ tone }: { readonly tone: Tone }): ReactNode {
  return (
    <svg className={`tw-glyph tw-glyph--${tone}`} width="42" height="16" viewBox="0 0 42 16" aria-hidden="true">
      <rect
        className={["off", "down", "unknown"].includes(tone) ? "tw-glyph__none" : "tw-glyph__primary"}
        x="1"
        y="1"
        width="14"
        height="14"
        rx="2.5"
      />
      <rect className={tone === "good" ? "" : "tw-glyph__none"} x="27" y="1" width="14" height="14" rx="2.5" />
      <path d={STROKES[tone]} />
    </svg>
  );
}
