/** Protection settings: the fields that the protect, create and recover forms share. */
import type { ReactNode } from "react";
import { MODE_LABELS } from "../../core/guest-changes.ts";
import { summarizeNode } from "../../core/node-summary.ts";
import { type ProtectionFields, defaultProtectionFields } from "../../core/protection-fields.ts";
import type { Node, ObjectHead } from "../../../cluster/core/objects/object-views.ts";
import { prepareRuleCheck } from "../../../cluster/core/pair/placement.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { useFeed } from "../live.tsx";
import { type Form, RadioField, SelectField, TextField } from "./form-controls.tsx";

const listNames = (objects: readonly ObjectHead[]): readonly string[] =>
  objects.map(({ metadata }) => metadata.name).toSorted();

type ProtectionChoices = {
  readonly nodes: readonly string[];
  readonly sites: readonly string[];
  readonly policies: readonly string[];
  /** Returns the defaults of untouched fields, with nodes that the scheduling rules in `instanceSpec` allow. */
  readonly getDefaults: (given: Partial<ProtectionFields>, instanceSpec?: Json) => ProtectionFields;
};

export function useProtectionChoices(): ProtectionChoices {
  const eligible = useFeed<Node>("Node").objects.filter((node) => {
    const { isReady, maintenance } = summarizeNode(node, []);
    return isReady && maintenance === undefined && node.spec?.unschedulable !== true;
  });
  const nodes = listNames(eligible);
  const sites = listNames(useFeed<ObjectHead>("SplitSitePair").objects);
  const policies = listNames(useFeed<ObjectHead>("DRPolicy").objects);
  const getDefaults = (given: Partial<ProtectionFields>, instanceSpec: Json = {}): ProtectionFields => {
    const check = prepareRuleCheck({ instanceSpec, nodes: eligible });
    const allowed = listNames(eligible.filter((node) => check(node) === undefined));
    const [preferred = "", ...others] = [...allowed, ...nodes];
    const { first = preferred } = given;
    return defaultProtectionFields([...new Set([first, preferred, ...others])], sites[0]);
  };
  return { nodes, sites, policies, getDefaults };
}

const LEVELS = Object.entries(MODE_LABELS).map(
  ([mode, { label, description }]) => [mode, label, `(${mode}). ${description}`] as const,
);

const PLACEMENTS = [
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
      <RadioField label="When its node fails, it" options={LEVELS} {...form.bind("mode")} />
      <PlacementControls form={form} />
      <details className="tw-fold">
        <summary>Limits and recovery points</summary>
        <div className="tw-form__pair">
          <TextField
            label="Maximum added latency"
            hint="In milliseconds; 50 if empty."
            {...form.bind("maxAddedLatencyMs")}
          />
          <TextField
            label="Failure detection timeout"
            hint="In milliseconds; if empty 500, or 2000 in HighAvailability mode."
            {...form.bind("detectionTimeoutMs")}
          />
        </div>
        <NameControl
          label="Disaster recovery policy"
          hint="A DRPolicy; none if empty."
          names={policies}
          isOptional
          {...form.bind("policy")}
        />
      </details>
    </>
  );
}

export function PlacementControls({ form }: ProtectionControlsProps): ReactNode {
  const { nodes, sites } = useProtectionChoices();
  const { place } = form.values;
  return (
    <>
      <SelectField label="Placement" options={PLACEMENTS} {...form.bind("place")} />
      {place === "nodes" && (
        <div className="tw-form__pair">
          <NameControl label="Primary node" names={nodes} {...form.bind("first")} />
          <NameControl label="Standby node" names={nodes} {...form.bind("second")} />
        </div>
      )}
      {place === "labels" && <TextField label="Labels" hint="Such as rack=1,disk=fast." {...form.bind("labels")} />}
      {place === "sites" && <NameControl label="Sites" hint="A SplitSitePair." names={sites} {...form.bind("sites")} />}
    </>
  );
}

type NameControlProps = Parameters<typeof TextField>[0] & {
  readonly names: readonly string[];
  readonly isOptional?: boolean;
};

/** Users who may not list nodes type their names. */
function NameControl({ names, isOptional = false, ...field }: NameControlProps): ReactNode {
  return names.length === 0 ? (
    <TextField {...field} />
  ) : (
    <SelectField options={isOptional ? [["", "None"], ...names] : names} {...field} hint={undefined} />
  );
}
