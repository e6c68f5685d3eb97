/**
 * Fail points: crash right after a named action, for tests that kill the operator at every step.
 *
 * Armed only if TWINRUN_FAIL_POINTS=1 and TWINRUN_FAIL_POINT_FILE names a file. The file is read after every action and
 * has one line, "<action> [skip]". The action is a tag of plan-types.ts, `writeStatus` or `any`; `skip` is the number
 * of matches to ignore. The file is removed before the crash, so a fail point fires once.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";

export type FailPointEnvironment = Readonly<Record<string, string | undefined>>;

/** Returns undefined if fail points are disabled. */
export function openFailPoints(
  environment: FailPointEnvironment,
  die: () => void,
): ((step: string) => void) | undefined {
  const path = environment["TWINRUN_FAIL_POINT_FILE"];
  if (environment["TWINRUN_FAIL_POINTS"] !== "1" || path === undefined) {
    return undefined;
  }
  return (step) => {
    const [armedStep = "", skip = "0"] = readLine(path);
    if (armedStep !== step && armedStep !== "any") {
      return;
    }
    if (Number(skip) > 0) {
      writeFileSync(path, `${armedStep} ${Number(skip) - 1}\n`);
      return;
    }
    rmSync(path, { force: true });
    die();
  };
}

function readLine(path: string): readonly string[] {
  try {
    return readFileSync(path, "utf8").trim().split(/\s+/);
  } catch {
    return [];
  }
}
