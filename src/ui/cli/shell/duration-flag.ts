/** The type of the flags that take a duration. */
import { parseDuration } from "../../../lib/duration.ts";

export const DURATION_VALUE = {
  placeholder: "DURATION",
  expected: "a duration such as 500ms, 30s or 5m",
  parse: parseDuration,
};
