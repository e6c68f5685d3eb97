/** Alert after a live protection has migrated the VM: the length of the pause, and what KubeVirt's tools now show. */
import { type ReactNode } from "react";
import { findLeftNode, sayLeftNode, writeArrival } from "../../core/live-progress.ts";
import { toSentence } from "../../core/protection-summary.ts";
import { type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { NoticeBox } from "./notice-box.tsx";

/** After this time the migration appears only in the details. */
const SHOWN_FOR_MS = 60 * 60_000;

export function ArrivalNotice({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const [arrival, left] = [writeArrival(vm), findLeftNode(vm)];
  const isRecent = nowMs - Date.parse(vm.status?.liveProtection?.since ?? "") < SHOWN_FOR_MS;
  return arrival === undefined || !isRecent ? null : (
    <NoticeBox tone="success" title={toSentence(arrival)}>
      {left !== undefined && <p>{sayLeftNode(vm, left)}. A switchover moves the VM back there.</p>}
    </NoticeBox>
  );
}
