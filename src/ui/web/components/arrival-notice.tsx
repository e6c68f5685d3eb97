/** Tells of a live protection that has just moved the guest: how long it stood still, and what KubeVirt's tools show now. */
import { type ReactNode } from "react";
import { findLeftNode, sayLeftNode, writeArrival } from "../../core/live-progress.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { NoticeBox } from "./notice-box.tsx";

/** After this time only the details tell of the move. */
const SHOWN_FOR_MS = 60 * 60_000;

export function ArrivalNotice({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const [arrival, left] = [writeArrival(vm), findLeftNode(vm)];
  const isRecent = nowMs - Date.parse(vm.status?.liveProtection?.since ?? "") < SHOWN_FOR_MS;
  return arrival === undefined || !isRecent ? null : (
    <NoticeBox tone="success" title={toSentence(arrival)}>
      {left !== undefined && <p>{sayLeftNode(vm, left)}. A switchover brings the guest back there.</p>}
    </NoticeBox>
  );
}
