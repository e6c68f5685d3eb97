import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 0.5.0", () => {
  testUpgrade({ from: "0.5.0", to: "checkout", flag: "--reset-then-reuse-values" });
});
