/** Tenant-defined labels for the watchdog's notifications about a guest: `spec.monitoring.notify`. */
import { stringMap } from "./fields.ts";
import { withRule } from "./structural.ts";

const LABELS_MAX = 8;
const VALUE_LENGTH_MAX = 63;
/** Alertmanager refuses an alert that has a label with any other name. */
const LABEL_NAME = "^[a-zA-Z][a-zA-Z0-9_]{0,62}$";
/** Routes, silences and inhibitions rely on these labels, so only Twinrun sets them. */
const RESERVED_LABELS = [
  ...["alertname", "incident", "severity", "source"],
  ...["site", "node", "component", "part", "fault", "guest", "namespace", "name"],
];

const isAllowedName = (name: string): boolean => new RegExp(LABEL_NAME).test(name) && !RESERVED_LABELS.includes(name);

export const notificationLabels = withRule(
  stringMap(LABELS_MAX, VALUE_LENGTH_MAX),
  {
    rule: `self.all(key, key.matches('${LABEL_NAME}') && !(key in [${RESERVED_LABELS.map((name) => `'${name}'`).join(", ")}]))`,
    message: `must have names of up to 63 letters, digits and _ that begin with a letter, and none of ${RESERVED_LABELS.join(", ")}`,
  },
  (labels) => Object.keys(labels).every(isAllowedName),
);

/** Returns the valid labels, sorted by name. Drops reserved or malformed names, and empty or overlong values. */
export function filterNotificationLabels(labels: Readonly<Record<string, string>> = {}): Record<string, string> {
  const valid = Object.entries(labels).filter(
    ([name, value]) => isAllowedName(name) && value !== "" && value.length <= VALUE_LENGTH_MAX,
  );
  return Object.fromEntries(valid.sort(([left], [right]) => (left < right ? -1 : 1)).slice(0, LABELS_MAX));
}
