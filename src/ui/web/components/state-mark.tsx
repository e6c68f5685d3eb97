/** One shape for each state, so that colour is never the only difference. */
import type { ReactNode } from "react";
import type { Tone } from "../../core/protection-summary.ts";

const SHAPES: Readonly<Record<Tone, ReactNode>> = {
  good: (
    <>
      <circle cx="9" cy="9" r="8" />
      <path d="M5 9.3l2.8 2.8L13 6.6" />
    </>
  ),
  pending: (
    <>
      <circle className="tw-mark__ring" cx="9" cy="9" r="7" />
      <path className="tw-mark__half" d="M9 2a7 7 0 0 1 0 14z" />
    </>
  ),
  needsAttention: (
    <>
      <path className="tw-mark__sign" d="M9 1 17.3 16H.7z" />
      <path d="M9 6.2v4.4M9 12.6v1" />
    </>
  ),
  down: (
    <>
      <circle cx="9" cy="9" r="8" />
      <path d="M6 6l6 6m0-6l-6 6" />
    </>
  ),
  unknown: (
    <>
      <circle cx="9" cy="9" r="8" />
      <path d="M6.7 7a2.3 2.3 0 1 1 3.4 2c-.7.4-1.1.7-1.1 1.4M9 13v.2" />
    </>
  ),
  off: (
    <>
      <rect x="1.5" y="1.5" width="15" height="15" rx="2" />
      <path d="M5.5 9h7" />
    </>
  ),
};

export function StateMark({ tone }: { readonly tone: Tone }): ReactNode {
  return (
    <svg className={`tw-mark tw-mark--${tone}`} width="18" height="18" viewBox="0 0 18 18" aria-hidden="true">
      {SHAPES[tone]}
    </svg>
  );
}
