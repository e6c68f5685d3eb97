/**
 * The CPU that the operator has chosen for both replicas, as the hook gets it in an annotation: the model, then the features to
 * enable and to disable, as in `Cascadelake-Server,+md-clear,+vmx,-hle`.
 */
export type PinnedCpu = {
  readonly model: string;
  readonly enabled: readonly string[];
  readonly disabled: readonly string[];
};

/** The names come from node labels, and go into QEMU's command line. */
const TEXT_PATTERN = /^\w[\w.-]{0,62}(,[+-]\w[\w.-]{0,62}){0,1024}$/;

export const formatPinnedCpu = ({ model, enabled, disabled }: PinnedCpu): string =>
  [model, ...enabled.map((name) => `+${name}`), ...disabled.map((name) => `-${name}`)].join(",");

/** Undefined unless `text` is valid and names each feature once. */
export function parsePinnedCpu(text: unknown): PinnedCpu | undefined {
  if (typeof text !== "string" || !TEXT_PATTERN.test(text)) {
    return undefined;
  }
  const [model = "", ...features] = text.split(",");
  const list = (sign: string): readonly string[] =>
    features.filter((feature) => feature.startsWith(sign)).map((feature) => feature.slice(1));
  const [enabled, disabled] = [list("+"), list("-")];
  return new Set([...enabled, ...disabled]).size === features.length ? { model, enabled, disabled } : undefined;
}
