/** Tenant-defined labels for the watchdog's notifications about a guest: `spec.monitoring.notify`. */
import { textMap } from "./fields.ts";
import { withRule } from "./structural.ts";

const LABELS_MAX = 8;
const VALUE_LENGTH_MAX = 63;
/** Alertmanager refuses an alert that has a label with any other name. */
const LABEL_NAME = "^[a-zA-Z][a-zA-Z0-9_]{0,62}$";
/** Routes, silences and inhibitions rely on these labels, so only Twinrun sets them. */
const OWN_LABELS = [
  ...["alertname", "incident", "severity", "source"],
  ...["site", "node", "component", "part", "fault", "guest", "namespace", "name"],
];

const isFreeName = (name: string): boolean => new RegExp(LABEL_NAME).test(name) && !OWN_LABELS.includes(name);

export const noticeLabels = withRule(
  textMap(LABELS_MAX, VALUE_LENGTH_MAX),
  {
    rule: `self.all(key, key.matches('${LABEL_NAME}') && !(key in [${OWN_LABELS.map((name) => `'${name}'`).join(", ")}]))`,
    message: `must have names of up to 63 letters, digits and _ that begin with a letter, and none of ${OWN_LABELS.join(", ")}`,
  },
  (labels) => Object.keys(labels).every(isFreeName),
);

/** Returns the valid labels, sorted by name. Drops reserved or malformed names, and empty or overlong values. */
export function keepNoticeLabels(labels: Readonly<Record<string, string>> = {}): Record<string, string> {
  const fitting = Object.entries(labels).filter(
    ([name, value]) => isFreeName(name) && value !== "" && value.length <= VALUE_LENGTH_MAX,
  );
  return Object.fromEntries(fitting.sort(([one], [other]) => (one < other ? -1 : 1)).slice(0, LABELS_MAX));
}
