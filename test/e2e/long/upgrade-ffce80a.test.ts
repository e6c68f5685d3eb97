import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from ffce80a", () => {
  testUpgrade({ from: "ffce80a", to: "checkout", flag: "--reuse-values" });
});
