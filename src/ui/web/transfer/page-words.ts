/** The sentences of import and export are the command line's. On a page they name fields where they name flags there. */
import { toSentence } from "../../core/protection-summary.ts";

/** The label of the field that stands for each flag. */
export const FIELD_LABELS = {
  name: "Name",
  memory: "Memory",
  cpus: "Processors",
  network: "Networks",
  firmware: "Firmware",
  "disk-bus": "Disk bus",
  "nic-model": "Network card",
  "storage-class": "Storage class",
  size: "Least size of a volume",
  "max-size": "Largest disk",
  format: "Format",
  configuration: "Configuration",
  template: "Template",
  overwrite: "Overwrite",
  disk: "Disk",
  image: "Twinrun image",
  "pull-secret": "Pull secret",
} as const;

const PHRASES = [
  ["--nodes A,B", "“Runs on” and “Has its copy on”"],
  ["start the same command again, which", "press “Go on”, which"],
  [", or say --live (help export says what that means)", ", or go back and export it while it runs"],
  ["export it with --live", "export it while it runs"],
  ["Should this program be killed meanwhile", "Should the console die meanwhile and this page be closed"],
  [" for that long?", " at the end of the copy?"],
  ["which is not beside it", "which is not among the files that you chose"],
] as const;

export function toPageWords(message: string): string {
  const labels: Readonly<Record<string, string | undefined>> = FIELD_LABELS;
  const text = PHRASES.reduce((said, [ofCommand, ofPage]) => said.replace(ofCommand, ofPage), message);
  // A flag may be followed by the placeholder of its value, as in `--network NAME,...`.
  return text.replaceAll(/(?<![\w-])--([a-z-]+)( [A-Z]{4,}(,[.]{3})?)?/g, (all, flag: string) => {
    const label = labels[flag];
    return label === undefined ? all : `“${label}”`;
  });
}

/** A sentence that begins with the name of a file leaves the name as it is. */
export function toPageSentence(message: string): string {
  const words = toPageWords(message);
  const sentence = toSentence(words);
  return /^\w+[.:]/.test(words) ? words.charAt(0) + sentence.slice(1) : sentence;
}
