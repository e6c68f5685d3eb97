/** VM details, with the same text as `kubectl twinrun describe`. */
import { type ReactNode } from "react";
import {
  type DescribedField,
  listFailoverFields,
  listFigureFields,
  listHeadFields,
  listPlacementFields,
  listReportFields,
} from "../../core/described-fields.ts";
import { listLiveFields } from "../../core/live-progress.ts";
import { type ShownPair, type ShownVm } from "../../../cluster/core/objects/vm-views.ts";
import { listVerificationFields } from "../../core/verification-text.ts";
import { plainPaint } from "../../../lib/colors.ts";
import { useFeedName, useNamedFeed } from "../live.tsx";
import { FactList } from "./fact-list.tsx";
import "./machine-details.css";

export function MachineDetails({ vm, nowMs }: { readonly vm: ShownVm; readonly nowMs: number }): ReactNode {
  const { guest, verification } = vm.status ?? {};
  return (
    <div className="tw-details">
      <FactList facts={listHeadFields(vm, nowMs)} />
      <Fields says="Placement" fields={listPlacementFields(vm)} />
      <Fields says="Live protection" fields={listLiveFields(vm, nowMs)} />
      <Fields says="Metrics" fields={listFigureFields(vm)} />
      <Fields says="Verification" fields={listVerificationFields(verification, nowMs)} />
      <Fields says="Last failover" fields={listFailoverFields(vm, nowMs)} />
      {guest !== undefined && <Reports guest={guest} nowMs={nowMs} />}
    </div>
  );
}

function Fields({ says, fields }: { readonly says: string; readonly fields: readonly DescribedField[] }): ReactNode {
  return (
    fields.some(([, value]) => value !== undefined) && (
      <>
        <h2>{says}</h2>
        <FactList facts={fields} />
      </>
    )
  );
}

function Reports({ guest, nowMs }: { readonly guest: string; readonly nowMs: number }): ReactNode {
  const { objects, phase, says } = useNamedFeed<ShownPair>({ ...useFeedName("GuestPair"), name: guest });
  const sides = objects.find(({ metadata }) => metadata.name === guest)?.status?.sides ?? [];
  if (sides.length === 0 || phase === "refused") {
    return (
      <>
        <h2>Agents&apos; reports</h2>
        <p>{phase === "live" ? "None yet." : phase === "loading" ? "Loading" : `Not shown: ${says}`}</p>
      </>
    );
  }
  return sides.map((side) => (
    <Fields
      key={side.node}
      says={`Report of the agent on ${side.node}`}
      fields={listReportFields(side, nowMs, plainPaint)}
    />
  ));
}
