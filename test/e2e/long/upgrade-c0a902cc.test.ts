import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from c0a902cc", () => {
  testUpgrade({ from: "c0a902cc", to: "checkout", flag: "--reset-then-reuse-values" });
});
