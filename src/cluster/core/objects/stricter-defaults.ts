/** The chart's record of the defaults that later releases made stricter; see charts/twinrun/files/stricter-defaults.yaml. */
import { ALLOW_NETWORK_LOSS_ANNOTATION } from "../../../api/network-blockers.ts";
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { type Json, parseJsonObject } from "../../../lib/json-merge.ts";

export type DefaultsRecord = {
  /** The chart values in effect, by their dotted names. */
  readonly values: Json;
  /** For those that still have an earlier release's default: the new `default`, and the `effect` of the old one. */
  readonly retained: Json;
};

/** A value whose default the chart has chosen without knowing what the installation needs, and the release that changed it. */
export type AssumedDefault = { readonly name: string; readonly since: string };

type WithMetadata = { readonly metadata: Pick<ObjectMeta, "labels" | "annotations"> };

/** On the operator's pods, because an apply has replaced the record before they are. */
const SETTLED_ANNOTATION = "twinrun.dev/settled-defaults";
const FIRST_RELEASE = "0.1.0";

/** Empty for releases before 0.3.0. */
export const parseDefaultsRecord = (data: Readonly<Record<string, string>> = {}): DefaultsRecord => ({
  values: parseJsonObject(data["values"]),
  retained: parseJsonObject(data["retained"]),
});

/** The VM as the operator treats it, for checks before it is created. */
export function applyNetworkDefault<T extends WithMetadata>(vm: T, { values }: DefaultsRecord): T {
  const annotations = { ...vm.metadata.annotations, [ALLOW_NETWORK_LOSS_ANNOTATION]: "true" };
  return values["guests.allowNetworkLoss"] === true ? { ...vm, metadata: { ...vm.metadata, annotations } } : vm;
}

/** False without a record of the value, as in an installation of 0.3.0, because a switch back pauses the VM again. */
export const switchesBackByDefault = (values: Json): boolean => values["guests.switchBack"] === true;

const compareVersions = (one: string, other: string): number => one.localeCompare(other, "en", { numeric: true });

export const isOfRelease = ({ metadata }: WithMetadata, version: string): boolean =>
  metadata.labels?.["helm.sh/chart"]?.includes(`-${version}`) === true;

export const isOfFirstRelease = (operator: WithMetadata): boolean => isOfRelease(operator, FIRST_RELEASE);

/** Undefined for an operator's pod from before 0.3.0. */
export const listSettledDefaults = ({ metadata }: WithMetadata): readonly string[] | undefined =>
  metadata.annotations?.[SETTLED_ANNOTATION]?.split("\n");

function isSettled(operator: WithMetadata, { name, since }: AssumedDefault): boolean {
  const settled = listSettledDefaults(operator);
  return settled?.includes(name) ?? compareVersions(since, isOfFirstRelease(operator) ? FIRST_RELEASE : "0.2.0") <= 0;
}

/** Undefined unless the assumed defaults would take something away from the installation of these operator pods. */
export function explainLostDefaults(
  operators: readonly WithMetadata[],
  assumed: readonly AssumedDefault[],
): string | undefined {
  const lost = assumed.filter((each) => operators.some((operator) => !isSettled(operator, each)));
  if (lost.length === 0) {
    return undefined;
  }
  const version = [FIRST_RELEASE, "0.2.0", ...assumed.map(({ since }) => since)]
    .toSorted(compareVersions)
    .findLast((release) => lost.every(({ since }) => compareVersions(release, since) < 0));
  return (
    `these manifests have the defaults of 0.3.0, and would change ${lost.map(({ name }) => name).join(", ")} of this one: ` +
    `render the chart again with --set compatibilityVersion=${version ?? FIRST_RELEASE}, ` +
    "use the install file or Kustomize overlay for that version's defaults, or set those values"
  );
}
