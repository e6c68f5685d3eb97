/** Formats suggested command lines, quoted for a shell. */
import { type Invocation, COMMON_FLAGS, DURATION_VALUE } from "./command.ts";

/** Flags that select the cluster. */
const CLUSTER_FLAGS: readonly string[] = ["kubeconfig", "context", "system-namespace"];

const quote = (word: string): string => (/^[-\w.,:=@/]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

const formatWords = (words: readonly string[]): string => ["kubectl", "twinrun", ...words].map(quote).join(" ");

/** The command that the user gave, with `changes` in addition or in place of its own flags. */
export function formatRepeatedCommand(
  { command, spec, names, texts, numbers, switches, negated }: Invocation,
  changes: Readonly<Record<string, string | true>>,
): string {
  const flags = new Map<string, string | true>([
    ...texts,
    ...[...numbers].map(
      ([name, value]) =>
        [name, `${value}${{ ...COMMON_FLAGS, ...spec.flags }[name]?.value === DURATION_VALUE ? "ms" : ""}`] as const,
    ),
    ...[...switches].map((name) => [name, true] as const),
    ...[...negated].filter((name) => !(name in changes)).map((name) => [`no-${name}`, true] as const),
    ...Object.entries(changes),
  ]);
  const words = [...flags].flatMap(([name, value]) => (value === true ? [`--${name}`] : [`--${name}`, value]));
  return formatWords([command, ...names, ...words]);
}

/** Formats another command that targets the same cluster as the user's. */
export function formatRelatedCommand({ texts }: Invocation, words: readonly string[]): string {
  const flags = [...texts].flatMap(([name, value]) => (CLUSTER_FLAGS.includes(name) ? [`--${name}`, value] : []));
  return formatWords([...words, ...flags]);
}
