/** VM details, with the same text as `kubectl twinrun describe`. */
import type { ReactNode } from "react";
import {
  type DescribedField,
  listFailoverFields,
  listMetricFields,
  listOverviewFields,
  listPlacementFields,
  listReportFields,
} from "../../core/described-fields.ts";
import { listLiveFields } from "../../core/live-progress.ts";
import type { GuestPairView, ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { listVerificationFields } from "../../core/verification-text.ts";
import { plainPalette } from "../../../lib/colors.ts";
import { useFeedName, useNamedFeed } from "../live.tsx";
import { DescriptionList } from "./description-list.tsx";
import "./vm-details.css";

export function VmDetails({ vm, nowMs }: { readonly vm: ProtectedVmView; readonly nowMs: number }): ReactNode {
  const { guest, verification } = vm.status ?? {};
  return (
    <div className="tw-details">
      <DescriptionList items={listOverviewFields(vm, nowMs)} />
      <Fields label="Placement" fields={listPlacementFields(vm)} />
      <Fields label="Live protection" fields={listLiveFields(vm, nowMs)} />
      <Fields label="Metrics" fields={listMetricFields(vm)} />
      <Fields label="Verification" fields={listVerificationFields(verification, nowMs)} />
      <Fields label="Last failover" fields={listFailoverFields(vm, nowMs)} />
      {guest !== undefined && <Reports guest={guest} nowMs={nowMs} />}
    </div>
  );
}

function Fields({ label, fields }: { readonly label: string; readonly fields: readonly DescribedField[] }): ReactNode {
  return (
    fields.some(([, value]) => value !== undefined) && (
      <>
        <h2>{label}</h2>
        <DescriptionList items={fields} />
      </>
    )
  );
}

function Reports({ guest, nowMs }: { readonly guest: string; readonly nowMs: number }): ReactNode {
  const { objects, phase, message } = useNamedFeed<GuestPairView>({ ...useFeedName("GuestPair"), name: guest });
  const sides = objects.find(({ metadata }) => metadata.name === guest)?.status?.sides ?? [];
  if (sides.length === 0 || phase === "refused") {
    return (
      <>
        <h2>Agents&apos; reports</h2>
        <p>{phase === "live" ? "None yet." : phase === "loading" ? "Loading" : `Not shown: ${message}`}</p>
      </>
    );
  }
  return sides.map((side) => (
    <Fields
      key={side.node}
      label={`Report of the agent on ${side.node}`}
      fields={listReportFields(side, nowMs, plainPalette)}
    />
  ));
}
