/**
 * Settings of the source site's ProtectedVM, which are stored with each point (recovered-guest.ts). They are untrusted, so an
 * invalid value gets its default.
 */
import { listProbeSecrets, monitoring, type MonitoringSpec, type ProbeSpec } from "../../../api/monitoring.ts";
import { runStrategy } from "../../../api/power.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import { SOURCE_PROTECTION_ANNOTATION, type VaultVm } from "../../../api/vault-vms.ts";
import { type Json, readText, parseJsonObject } from "../../../lib/json-merge.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

/**
 * Namespace annotation: the Secrets that the probes of recovered VMs may use. A probe sends its credentials to the VM, so a
 * compromised site could otherwise name any Secret of the namespace, and read it.
 */
export const PROBE_SECRETS_ANNOTATION = "twinrun.dev/recovery-secrets";

type Settings = Pick<ProtectedVmSpec, "runStrategy" | "monitoring">;

export type RestoredSettings = {
  /** The fields to add to the ProtectedVM's spec. */
  readonly settings: Settings;
  /** What was left out, for messages. */
  readonly omitted: readonly string[];
};

export function parseModeAndStart(manifest: string | undefined): Pick<VaultVm, "mode" | "start"> {
  const { mode, order, waitSeconds } = parseSourceProtection(manifest);
  const upTo = (max: number, value: unknown): number | undefined =>
    typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= max ? value : undefined;
  return {
    mode: mode === "HighAvailability" ? mode : "FaultTolerant",
    start: { order: upTo(1_000, order) ?? 0, waitSeconds: upTo(3_600, waitSeconds) },
  };
}

/** A field that `own` already has takes precedence over the stored one. */
export function restoreSettings(
  manifest: string | undefined,
  own: Settings,
  allowedSecrets: readonly string[],
): RestoredSettings {
  const stored = parseSourceProtection(manifest);
  const strategy = own.runStrategy === undefined ? runStrategy.safeParse(stored["runStrategy"]).data : undefined;
  const { spec, omitted } = restoreMonitoring(
    own.monitoring === undefined ? stored["monitoring"] : undefined,
    allowedSecrets,
  );
  return { settings: omitUndefined({ runStrategy: strategy, monitoring: spec }), omitted };
}

function restoreMonitoring(
  stored: unknown,
  allowedSecrets: readonly string[],
): { readonly spec?: MonitoringSpec; readonly omitted: readonly string[] } {
  const spec = monitoring.safeParse(stored).data;
  if (spec === undefined) {
    return { omitted: stored === undefined ? [] : ["spec.monitoring (it is not valid in this release)"] };
  }
  const findRefusedSecret = (probe: ProbeSpec): string | undefined =>
    listProbeSecrets([probe]).find((name) => !allowedSecrets.includes(name));
  const probes = spec.probes?.filter((probe) => findRefusedSecret(probe) === undefined);
  const omitted = (spec.probes ?? []).flatMap((probe) => {
    const secret = findRefusedSecret(probe);
    return secret === undefined
      ? []
      : `probe ${probe.name} (the Namespace's annotation ${PROBE_SECRETS_ANNOTATION} does not list Secret ${secret})`;
  });
  return { spec: { ...spec, ...omitUndefined({ probes }) }, omitted };
}

const parseSourceProtection = (manifest: string | undefined): Json =>
  parseJsonObject(readText(parseJsonObject(manifest), "metadata", "annotations", SOURCE_PROTECTION_ANNOTATION));
