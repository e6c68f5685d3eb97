/**
 * The cluster that consecutive test files of one `jest --runInBand` share.
 *
 * Jest loads all modules again for each file, so this one is loaded outside of its sandbox: by the test environment, which passes
 * it to each file as a global, and by the global teardown. Test files use it through `sharePlatform` and must not import it.
 */
import type { KubernetesLab } from "../lab/kubernetes/lab.ts";
import type { PlatformOptions } from "./platform.ts";
import type { ReusablePlatform } from "./reusable-platform.ts";

export type SharedOptions = Pick<PlatformOptions, "log">;
export type SharedCluster = { readonly acquire: typeof acquireCluster; readonly stop: typeof stopCluster };

let current: Promise<ReusablePlatform> | undefined;

/** Resets the previous file's cluster. Starts a new one if there is none, or if the reset fails. */
export async function acquireCluster({ log }: SharedOptions): Promise<KubernetesLab> {
  const previous = await current;
  if (previous !== undefined) {
    try {
      await previous.reset(log);
      return previous.lab;
    } catch (error) {
      log(`the shared cluster cannot be reset, so it is replaced: ${String(error)}`);
    }
  }
  await stopCluster();
  // Every run of Jest loads this module, and most need no lab.
  current = import("./reusable-platform.ts").then(({ ReusablePlatform }) => ReusablePlatform.start({ log }));
  return (await current).lab;
}

export async function stopCluster(): Promise<void> {
  // A start that failed has cleaned up, and has failed its test file.
  const running = await current?.catch(() => undefined);
  current = undefined;
  await running?.stop();
}
