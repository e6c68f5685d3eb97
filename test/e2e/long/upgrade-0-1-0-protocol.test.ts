import { testUpgrade } from "../upgrade-scenario.ts";
import { describeOnCluster } from "../witness.ts";

describeOnCluster(import.meta.filename)("an upgrade from 0.1.0 to another protocol version", () => {
  testUpgrade({ from: "0.1.0", to: "nextProtocol", flag: "--reuse-values" });
});
