import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 0.1.0-early", () => {
  testUpgrade({ from: "0.1.0-early", to: "checkout", flag: "--reuse-values" });
});
