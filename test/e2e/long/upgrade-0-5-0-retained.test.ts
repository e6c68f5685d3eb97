import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 0.5.0 with the defaults of 0.2.0", () => {
  testUpgrade({ defaults: "0.2.0", variant: "changes" });
});
