/** Builds the ProtectedVM of `protect` from the command line. */
import { API_VERSION } from "../../../api/custom-resource.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";
import type { Invocation } from "../shell/command-line.ts";
import { validateMaxPause } from "../../core/live-progress.ts";
import { encodeProtection, parseLabelPairs } from "../../core/new-protection.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";
import type { ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type ProtectionDraft = {
  /** The object as it is sent: without fields that have their default. */
  readonly object: KubeObject & { readonly spec: Readonly<Record<string, unknown>> };
  /** The object with its defaults, for checks. */
  readonly vm: ProtectedVmView;
};

/** What applies where the command line has no flag. */
type DraftDefaults = { readonly nodes: string | undefined; readonly switchesBack: boolean };

/** Throws UsageWrong, or an InputFailure that names the field. */
export function parseDraft(invocation: Invocation, namespace: string, defaults: DraftDefaults): ProtectionDraft {
  const { names, texts, switches } = invocation;
  const [virtualMachine = ""] = names;
  const liveProtection = omitUndefined({
    maxPauseMs: parseLivePauseMs(invocation),
    switchBack: shouldSwitchBack(invocation, defaults) || undefined,
  });
  const object = {
    apiVersion: API_VERSION,
    kind: "ProtectedVM",
    ...encodeProtection({
      namespace,
      name: texts.get("name") ?? virtualMachine,
      virtualMachine,
      mode: texts.get("mode") ?? "FaultTolerant",
      placement: parsePlacement(texts.get("nodes") ?? defaults.nodes, texts.get("selector")),
      mayRestart: switches.has("allow-restart"),
      extraSpec: {
        ...parseSettings(invocation),
        ...(switches.has("allow-masquerade") ? { allowMasquerade: true } : {}),
        ...(Object.keys(liveProtection).length === 0 ? {} : { liveProtection }),
      },
    }),
  };
  const { apiVersion, kind, metadata, spec } = parseProtectedVm(object, "the ProtectedVM of this command line");
  return { object, vm: { apiVersion, kind, metadata, spec } };
}

/** A VM that is restarted does not migrate, so there is no move to undo. */
const shouldSwitchBack = ({ switches, negated }: Invocation, { switchesBack }: DraftDefaults): boolean =>
  switches.has("switch-back") || (switchesBack && !negated.has("switch-back") && !switches.has("allow-restart"));

export const withRunStateStopped = ({ object, vm }: ProtectionDraft): ProtectionDraft => ({
  object: { ...object, spec: { ...object.spec, runState: "Stopped" } },
  vm: { ...vm, spec: { ...vm.spec, runState: "Stopped" } },
});

/** The fields of the spec that the command line gives, apart from the pause of a live protection. */
export function parseSettings({ texts, numbers, switches }: Invocation): Readonly<Record<string, unknown>> {
  const [mode, nodes, selector] = [texts.get("mode"), texts.get("nodes"), texts.get("selector")];
  const [maxAddedLatencyMs, detectionTimeoutMs] = [numbers.get("max-added-latency"), numbers.get("detection-timeout")];
  const placement = {
    ...((nodes ?? selector) === undefined ? {} : parsePlacement(nodes, selector)),
    ...omitUndefined({ preferredNode: texts.get("preferred-node") }),
  };
  return {
    ...omitUndefined({ mode }),
    ...(switches.has("switch-back") ? { liveProtection: { switchBack: true } } : {}),
    ...(Object.keys(placement).length === 0 ? {} : { placement }),
    ...(maxAddedLatencyMs === undefined ? {} : { checkpoint: { maxAddedLatencyMs } }),
    ...(detectionTimeoutMs === undefined ? {} : { failover: { detectionTimeoutMs } }),
  };
}

/** The value of --max-pause in milliseconds; throws UsageWrong if it is out of range. */
export function parseLivePauseMs({ numbers }: Invocation): number | undefined {
  const pauseMs = numbers.get("max-pause");
  const error = pauseMs === undefined ? undefined : validateMaxPause(pauseMs);
  if (error !== undefined) {
    throw usageError(`--max-pause, in milliseconds, ${error}; found ${pauseMs ?? ""}`);
  }
  return pauseMs;
}

export function parsePlacement(
  nodes: string | undefined,
  selector: string | undefined,
): Readonly<Record<string, unknown>> {
  if (nodes !== undefined && selector !== undefined) {
    throw usageError("--nodes and --selector are mutually exclusive: name two nodes, or select them by label");
  }
  if (selector !== undefined) {
    return { nodeSelector: parseSelector(selector) };
  }
  const names = (nodes ?? "").split(",").map((name) => name.trim());
  if (names.length !== 2 || names.includes("") || names[0] === names[1]) {
    throw usageError(`--nodes must name two different nodes, as in --nodes node-a,node-b; found "${nodes ?? ""}"`);
  }
  return { nodes: names };
}

function parseSelector(text: string): Readonly<Record<string, string>> {
  const parsed = parseLabelPairs(text);
  if ("wrong" in parsed) {
    throw usageError(`--selector must be KEY=VALUE,..., and "${parsed.wrong}" is not a valid pair`);
  }
  return parsed.labels;
}
