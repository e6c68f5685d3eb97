import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 0.5.0 to another protocol version", () => {
  testUpgrade({ defaults: "0.5.0", variant: "protocol" });
});
