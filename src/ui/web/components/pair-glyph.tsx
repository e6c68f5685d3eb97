/** Both sides of a guest in 42 by 16 pixels: solid runs it, striped holds a whole copy, dashed has nothing yet. */
import { type ReactNode } from "react";
import { type Tone } from "../../core/protection-summary.ts";

export function PairGlyph({ tone }: { readonly tone: Tone }): ReactNode {
  return (
    <svg className={`tw-glyph tw-glyph--${tone}`} width="42" height="16" viewBox="0 0 42 16" aria-hidden="true">
      <rect
        className={tone === "off" ? "tw-glyph__none" : "tw-glyph__runs"}
        x="1"
        y="1"
        width="14"
        height="14"
        rx="2.5"
      />
      {tone === "good" && <path d="M15 8h12" />}
      {tone === "mending" && <path d="M17 8h2m2 0h2m2 0h2" />}
      {tone === "needsYou" && <path d="M18.5 5.5l5 5m0-5l-5 5" />}
      <rect className={tone === "good" ? "" : "tw-glyph__none"} x="27" y="1" width="14" height="14" rx="2.5" />
      {tone === "good" && <path d="M28 9l7-7M28 14 40 2M33 14l7-7" />}
      {tone === "mending" && <path d="M28 14l5-5M33 14l2-2" />}
    </svg>
  );
}
