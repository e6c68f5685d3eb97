/** Protection settings: the fields that the protect, create and recover forms share. */
import { type ReactNode } from "react";
import { LEVEL_WORDS } from "../../core/guest-changes.ts";
import { summarizeNode } from "../../core/node-summary.ts";
import { type ProtectionFields, proposeProtection } from "../../core/protection-fields.ts";
import { type Node, type ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import { useFeed } from "../live.tsx";
import { type Form, RadioField, SelectField, TextField } from "./form-controls.tsx";

const listNames = (objects: readonly ObjectHead[]): readonly string[] =>
  objects.map(({ metadata }) => metadata.name).toSorted();

type ProtectionChoices = {
  readonly nodes: readonly string[];
  readonly sites: readonly string[];
  readonly policies: readonly string[];
  /** Returns the defaults of untouched fields. */
  readonly propose: (given: Partial<ProtectionFields>) => ProtectionFields;
};

export function useProtectionChoices(): ProtectionChoices {
  const fit = useFeed<Node>("Node").objects.filter((node) => {
    const { isReady, maintenance } = summarizeNode(node, []);
    return isReady && maintenance === undefined && node.spec?.unschedulable !== true;
  });
  const nodes = listNames(fit);
  const sites = listNames(useFeed<ObjectHead>("SplitSitePair").objects);
  const policies = listNames(useFeed<ObjectHead>("DRPolicy").objects);
  const propose = ({ first = nodes[0] ?? "" }: Partial<ProtectionFields>): ProtectionFields =>
    proposeProtection([first, ...nodes.filter((name) => name !== first)], sites[0]);
  return { nodes, sites, policies, propose };
}

const LEVELS = Object.entries(LEVEL_WORDS).map(
  ([mode, { word, means }]) => [mode, word, `(${mode}). ${means}`] as const,
);

const PLACES = [
  ["nodes", "Two specific nodes"],
  ["labels", "Any two nodes with these labels; a lost one is replaced"],
  ["sites", "One node in each of two sites"],
  ["any", "Any two nodes"],
] as const;

type ProtectionControlsProps = { readonly form: Pick<Form<ProtectionFields>, "values" | "bind"> };

export function ProtectionControls({ form }: ProtectionControlsProps): ReactNode {
  const { policies } = useProtectionChoices();
  return (
    <>
      <RadioField says="When its node fails, it" options={LEVELS} {...form.bind("mode")} />
      <PlaceControls form={form} />
      <details className="tw-fold">
        <summary>Limits and recovery points</summary>
        <div className="tw-form__pair">
          <TextField
            says="Maximum added latency"
            hint="In milliseconds; 50 if empty."
            {...form.bind("maxAddedLatencyMs")}
          />
          <TextField
            says="Failure detection timeout"
            hint="In milliseconds; if empty 500, or 2000 in HighAvailability mode."
            {...form.bind("detectionTimeoutMs")}
          />
        </div>
        <NameControl
          says="Disaster recovery policy"
          hint="A DRPolicy; none if empty."
          names={policies}
          mayBeNone
          {...form.bind("policy")}
        />
      </details>
    </>
  );
}

export function PlaceControls({ form }: ProtectionControlsProps): ReactNode {
  const { nodes, sites } = useProtectionChoices();
  const { place } = form.values;
  return (
    <>
      <SelectField says="Placement" options={PLACES} {...form.bind("place")} />
      {place === "nodes" && (
        <div className="tw-form__pair">
          <NameControl says="Primary node" names={nodes} {...form.bind("first")} />
          <NameControl says="Standby node" names={nodes} {...form.bind("second")} />
        </div>
      )}
      {place === "labels" && <TextField says="Labels" hint="Such as rack=1,disk=fast." {...form.bind("labels")} />}
      {place === "sites" && <NameControl says="Sites" hint="A SplitSitePair." names={sites} {...form.bind("sites")} />}
    </>
  );
}

type NameControlProps = Parameters<typeof TextField>[0] & {
  readonly names: readonly string[];
  readonly mayBeNone?: boolean;
};

/** Users who may not list nodes type their names. */
function NameControl({ names, mayBeNone = false, ...field }: NameControlProps): ReactNode {
  return names.length === 0 ? (
    <TextField {...field} />
  ) : (
    <SelectField options={mayBeNone ? [["", "None"], ...names] : names} {...field} hint={undefined} />
  );
}
