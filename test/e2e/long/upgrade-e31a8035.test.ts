import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from e31a8035", () => {
  testUpgrade({ from: "e31a8035", to: "checkout", flag: "--reset-then-reuse-values" });
});
