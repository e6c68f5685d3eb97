import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 377fd027", () => {
  testUpgrade({ from: "377fd027", to: "checkout", flag: "--reset-then-reuse-values" });
});
