/** New ProtectedVM for an existing VM, shared by `protect` and the console. */
import { ALLOW_RESTART_ANNOTATION } from "../../api/requests.ts";

export type NewProtection = {
  readonly namespace: string;
  readonly name: string;
  readonly virtualMachine: string;
  readonly mode: string;
  readonly placement: Readonly<Record<string, unknown>>;
  /** A running VM is restarted once, instead of being protected while it runs. */
  readonly mayRestart: boolean;
  readonly extraSpec?: Readonly<Record<string, unknown>>;
};

export type NewProtectedVm = {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec: Readonly<Record<string, unknown>>;
};

/** Fields that have their default value are left out. */
export function encodeProtection(options: NewProtection): NewProtectedVm {
  const { name, namespace, virtualMachine, mode, placement, mayRestart, extraSpec } = options;
  const annotations = { [ALLOW_RESTART_ANNOTATION]: "true" };
  return {
    metadata: { name, namespace, ...(mayRestart ? { annotations } : {}) },
    spec: { mode, virtualMachineRef: { name: virtualMachine }, placement, ...extraSpec },
  };
}

/** Reads `KEY=VALUE,...`; `wrong` is the first malformed pair. */
export function parseLabelPairs(
  text: string,
): { readonly labels: Readonly<Record<string, string>> } | { readonly wrong: string } {
  const labels: Record<string, string> = {};
  for (const pair of text.split(",")) {
    const [, key, value] = /^([^=!\s]+)==?([^=\s]*)$/.exec(pair.trim()) ?? [];
    if (key === undefined || value === undefined) {
      return { wrong: pair };
    }
    labels[key] = value;
  }
  return { labels };
}
